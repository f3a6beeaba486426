//! Passes libFuzzer's inputs to the target that `FUZZ_TARGET` names. Each target lies beside its
//! parser, and has a folder of first inputs in `corpus`.

use std::{env, sync::LazyLock};

use ringfence_gateway::fuzzing::{gateway_paths, gateway_routes};
use ringfence_server::fuzzing::{ALL, Target};

const GATEWAY: &[Target] = &[("gateway_paths", gateway_paths), ("gateway_routes", gateway_routes)];

static PARSE: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let wanted = env::var("FUZZ_TARGET").unwrap_or_default();
    let target = ALL.iter().chain(GATEWAY).find(|(name, _)| *name == wanted);
    target.expect("FUZZ_TARGET must name a target; scripts/fuzz --list shows them").1
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| PARSE(bytes));
