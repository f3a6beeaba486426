#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ringfence_gateway::fuzzing::gateway_routes(bytes));
