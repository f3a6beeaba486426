//! Cargo builds a program for `cargo test` only if its package has an integration test. The tests
//! of other packages, such as the test kit's, start the server that is built for this one.

use std::process::Command;

#[test]
fn the_built_server_names_its_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_ringfenced")).arg("--version").output().unwrap();
    assert!(output.stdout.starts_with(concat!("ringfenced ", env!("CARGO_PKG_VERSION")).as_bytes()), "{output:?}");
}
