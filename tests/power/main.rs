//! Runs the power-cut test for any number of disk images. `lib.rs` explains the test.

#[cfg(not(madsim))]
mod command;

fn main() -> std::process::ExitCode {
    #[cfg(not(madsim))]
    return command::main();
    #[cfg(madsim)]
    std::process::ExitCode::FAILURE
}
