//! Measures plain puts, as the baseline for the other figures.

use std::time::Instant;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use crate::bench::Bench;

pub async fn measure(bench: &Bench) -> Result<()> {
    let (kv, puts) = (bench.client.kv(), bench.size(10_000, 200));
    let round = async |_| {
        let began = Instant::now();
        let writes = stream::iter(0..puts).map(|number| kv.put(format!("puts/{}", number % 1000), [0x5a; 256]));
        writes.buffer_unordered(64).try_for_each(async |_| Ok(())).await?;
        Ok(f64::from(puts) / began.elapsed().as_secs_f64())
    };
    bench.median("puts of 256 bytes a second, 64 at a time", "", round).await
}
