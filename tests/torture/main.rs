//! Runs the torture test. `lib.rs` explains it.

#[cfg(not(madsim))]
mod command;

fn main() -> std::process::ExitCode {
    #[cfg(not(madsim))]
    return command::main();
    #[cfg(madsim)]
    std::process::ExitCode::FAILURE
}
