//! Jobs that record their steps until the file `resume` exists.

use std::{fs::File, io::Write, path::Path, time::Duration};

pub fn take() {
    File::options().append(true).open("record").and_then(|mut record| record.write_all(b"step\n")).unwrap();
}

pub async fn work() {
    while !Path::new("resume").exists() {
        take();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
