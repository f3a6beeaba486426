//! Links the targets with libFuzzer, which provides `main`.
#![no_main]

use ringfence_fuzz as _;
