//! Starts calls, and uses a socket to notify Python when calls have finished.

use std::{
    io::Write as _,
    os::{fd::IntoRawFd as _, unix::net::UnixStream},
    sync::Arc,
};

use parking_lot::Mutex;
use pyo3::prelude::*;
use ringfence_bindings::{self as bindings, PerProcess, TimeUnit};

use crate::convert::{from_python, to_python};

#[pyclass(frozen, module = "ringfence._native")]
pub struct Engine(bindings::Engine);

#[pymethods]
impl Engine {
    #[new]
    fn new() -> PyResult<Self> {
        Ok(Self(bindings::Engine::new(TimeUnit::Seconds)?))
    }

    /// Starts an operation, which posts `number` to the mailbox when it finishes.
    fn start(&self, operation: String, arguments: &Bound<'_, PyAny>, mailbox: &Mailbox, number: u64) -> PyResult<Call> {
        let mailbox = Mailbox(mailbox.0.clone());
        Ok(Call(Mutex::new(Some(self.0.start(operation, from_python(arguments, 0)?, move || mailbox.post(number))))))
    }

    /// Runs a short operation, and returns its outcome.
    fn run<'py>(&self, operation: String, arguments: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let (py, arguments) = (arguments.py(), from_python(arguments, 0)?);
        to_python(py, py.detach(|| self.0.run(operation, arguments)))
    }
}

#[pyclass(frozen, module = "ringfence._native")]
pub struct Call(Mutex<Option<bindings::Call>>);

#[pymethods]
impl Call {
    /// Takes the call's outcome. Returns `None` if no outcome is available.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let outcome = self.0.lock().as_ref().and_then(bindings::Call::take);
        to_python(py, outcome.into())
    }

    fn cancel(&self) {
        self.0.lock().take();
    }
}

/// The numbers of finished calls, and the writing end of a socket pair.
#[pyclass(frozen, module = "ringfence._native")]
pub struct Mailbox(Arc<PerProcess<(Mutex<Vec<u64>>, UnixStream)>>);

#[pymethods]
impl Mailbox {
    /// Returns a mailbox and the file descriptor of the reading end, which the caller must close.
    #[staticmethod]
    fn open() -> PyResult<(Self, i32)> {
        let (writer, reader) = UnixStream::pair()?;
        writer.set_nonblocking(true)?;
        Ok((Self(Arc::new(PerProcess::new((Mutex::default(), writer)))), reader.into_raw_fd()))
    }

    fn post(&self, number: u64) {
        if let Some((numbers, socket)) = self.0.get() {
            numbers.lock().push(number);
            // Write errors are harmless. If the socket is full, the bytes in it will wake the
            // reader. If the socket is closed, there is no reader to wake.
            let _ = (&*socket).write(&[0]);
        }
    }

    fn drain(&self) -> Vec<u64> {
        self.0.get().map(|(numbers, _)| std::mem::take(&mut *numbers.lock())).unwrap_or_default()
    }
}
