//! `ringfenced`, the Ringfence server. It reads its configuration, and runs a
//! [`Server`](ringfence_server::server::Server) until a signal arrives. The exit code says why the
//! server stopped.

mod documents;
mod exit;
mod logs;
mod offline;
mod output;
mod program;
mod traces;

#[global_allocator]
static ALLOCATOR: ringfence_allocator::Allocator = ringfence_allocator::Allocator;

fn main() -> std::process::ExitCode {
    let code = program::main();
    ringfence_console::finish();
    code
}
