//! A `with` block that another thread can interrupt.
//!
//! Python may deliver an asynchronous exception at the start of any Python function, before its
//! first `try`. So `__enter__` and `__exit__` are written in Rust. The last step of `__enter__`
//! enables interruption, and the first step of `__exit__` disables it, both under the GIL. The
//! exception therefore can't be raised outside the block.

use std::ffi::c_long;

use parking_lot::Mutex;
use pyo3::{
    create_exception,
    exceptions::{PyBaseException, PyRuntimeError},
    ffi,
    prelude::*,
    types::{PyDict, PyTuple},
};

create_exception!(ringfence, Interrupted, PyBaseException, "Unwinds a block whose lock was lost.");

#[derive(Default)]
struct State {
    entered: bool,
    /// The thread to interrupt, while it is inside the block.
    thread: Option<u64>,
    /// The lock is lost. The `Interrupted` exception may be pending, delivered, or not sent yet.
    interrupted: bool,
    sent: bool,
}

/// The base class of an interruptible `with` block. The Python subclass defines the methods
/// `_enter`, `_exit` and `_leave`.
#[pyclass(frozen, subclass, module = "ringfence._native")]
pub struct Block(Mutex<State>);

#[pymethods]
impl Block {
    #[new]
    #[pyo3(signature = (*_arguments, **_keywords))]
    fn new(_arguments: &Bound<'_, PyTuple>, _keywords: Option<&Bound<'_, PyDict>>) -> Self {
        Self(Mutex::default())
    }

    fn __enter__(this: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        if std::mem::replace(&mut this.get().0.lock().entered, true) {
            return Err(PyRuntimeError::new_err("a lock serves one `with` block; call lock() again for another"));
        }
        let thread = match call(&this, "_enter", None).and_then(|thread| thread.extract()) {
            Ok(thread) => thread,
            Err(error) => return call(&this, "_leave", Some(error.value(this.py()).as_any())).and(Err(error)),
        };
        this.get().0.lock().thread = thread;
        let was_lost = this.get().0.lock().interrupted;
        if was_lost {
            this.get().send(this.py());
        }
        Ok(this)
    }

    fn __exit__(this: Bound<'_, Self>, _kind: Py<PyAny>, error: Py<PyAny>, _traceback: Py<PyAny>) -> PyResult<bool> {
        let py = this.py();
        let error = Some(error.bind(py));
        let was_interrupted = {
            let mut state = this.get().0.lock();
            state.thread.take().is_some() && state.interrupted
        };
        // If an exception is still pending, Python raises it as soon as any Python code runs, here
        // `_leave`.
        let pending = was_interrupted.then(|| call(&this, "_leave", error).err()).flatten();
        let suppress = match pending.filter(|pending| !pending.is_instance_of::<Interrupted>(py)) {
            Some(other) => Err(other),
            None => call(&this, "_exit", error).and_then(|suppress| suppress.extract()),
        };
        // Ctrl-C, or the loss of an outer lock, may have interrupted `_exit` before `_exit` could
        // release this block's lock. So `_leave` runs after any error.
        suppress.or_else(|later| call(&this, "_leave", error).and(Err(later)))
    }

    /// Records that the lock is lost. Returns the id of the thread that is inside the block, unless
    /// that thread was already interrupted. A block that hasn't been entered is interrupted on
    /// entry.
    fn _doom(&self) -> Option<u64> {
        let mut state = self.0.lock();
        state.interrupted = true;
        state.thread.filter(|_| !state.sent)
    }

    /// Allows another interruption. Returns whether one was sent.
    fn _rearm(&self) -> bool {
        std::mem::take(&mut self.0.lock().sent)
    }

    /// Raises `Interrupted` in the block's thread, if that thread is still at instruction `offset`
    /// of `code`. Nothing here releases the GIL, so the thread can't move on after the check.
    fn _interrupt_at(&self, frames: &Bound<'_, PyAny>, code: &Bound<'_, PyAny>, offset: i64) -> PyResult<bool> {
        let Some(thread) = self._doom() else { return Ok(false) };
        let frames = frames.call0()?;
        let frame = frames.get_item(thread)?;
        let is_there = frame.getattr("f_code")?.is(code) && frame.getattr("f_lasti")?.extract::<i64>()? == offset;
        if is_there {
            self.send(code.py());
        }
        Ok(is_there)
    }
}

impl Block {
    fn send(&self, py: Python<'_>) {
        let thread = {
            let mut state = self.0.lock();
            state.sent = true;
            state.thread
        };
        if let Some(thread) = thread {
            // SAFETY: `py` proves that this thread holds the GIL, and the pointer is an exception
            // class that lives as long as the module. Python ignores a thread that has ended.
            unsafe { ffi::PyThreadState_SetAsyncExc(thread as c_long, py.get_type::<Interrupted>().as_ptr()) };
        }
    }
}

unsafe extern "C-unwind" {
    fn PyObject_CallObject(callable: *mut ffi::PyObject, arguments: *mut ffi::PyObject) -> *mut ffi::PyObject;
}

/// Calls a Python method that may release the GIL.
///
/// When Python before 3.14 exits, it ends daemon threads with `pthread_exit`, which unwinds their
/// stacks. If the unwinding reaches PyO3's panic handler, the process aborts. So this function
/// parks such a thread forever, as Python 3.14 itself does.
fn call<'py>(
    this: &Bound<'py, Block>,
    name: &str,
    argument: Option<&Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyAny>> {
    struct ParkOnUnwind;

    impl Drop for ParkOnUnwind {
        fn drop(&mut self) {
            loop {
                std::thread::park();
            }
        }
    }

    let (method, arguments) = (this.getattr(name)?, PyTuple::new(this.py(), argument)?);
    let guard = ParkOnUnwind;
    // SAFETY: this thread holds the GIL, and both objects outlive the call.
    let result = unsafe { PyObject_CallObject(method.as_ptr(), arguments.as_ptr()) };
    std::mem::forget(guard);
    // SAFETY: the call returns a new reference, or null with an exception set.
    unsafe { Bound::from_owned_ptr_or_err(this.py(), result) }
}
