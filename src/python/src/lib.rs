//! `ringfence._native`: connects Python to the engine of `ringfence-bindings`.
//!
//! A finished call writes one byte to a socket pair, and Python waits at the other end. Because
//! Python only waits on a socket, the GIL is free meanwhile, Ctrl-C can interrupt the wait, and
//! asyncio and gevent need no special support.

mod block;
mod calls;
mod commands;
mod convert;
mod signals;

use pyo3::prelude::*;

// The module declares that it needs the GIL, because `Block` relies on the GIL.
#[pymodule(gil_used = true)]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_class::<block::Block>()?;
    module.add_class::<calls::Call>()?;
    module.add_class::<calls::Engine>()?;
    module.add_class::<calls::Mailbox>()?;
    module.add_class::<commands::Commands>()?;
    module.add_class::<convert::Handle>()?;
    module.add_class::<signals::Sigterm>()?;
    module.add_function(wrap_pyfunction!(commands::start_shell, module)?)?;
    module.add_function(wrap_pyfunction!(commands::terminate_commands, module)?)?;
    module.add_function(wrap_pyfunction!(signals::signal_action, module)?)?;
    module.add("Interrupted", module.py().get_type::<block::Interrupted>())?;
    module.add("VERSION", env!("CARGO_PKG_VERSION"))
}
