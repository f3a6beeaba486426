//! ringfenced, the Ringfence server: reads its configuration, runs a
//! [`Server`](ringfence_server::server::Server) until a signal, and reports in its exit code how it
//! ended.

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
    program::main()
}
