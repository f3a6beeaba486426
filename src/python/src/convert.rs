//! Converts between Python's objects and the engine's values.
//!
//! Python may run a signal handler inside `str()` or any other method. An error from such a call
//! may therefore be the handler's exception, such as `KeyboardInterrupt`, so this file always
//! propagates these errors.

use pyo3::{
    IntoPyObjectExt as _,
    exceptions::PyTypeError,
    prelude::*,
    types::{PyBool, PyByteArray, PyBytes, PyDict, PyFloat, PyInt, PyList, PyMemoryView, PyString, PyTuple},
};
use ringfence_bindings::{self as bindings, DEPTH_MAX, Value};

#[pyclass(frozen, module = "ringfence._native")]
pub struct Handle(pub bindings::Handle);

#[pymethods]
impl Handle {
    fn check<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        to_python(py, bindings::check(&self.0))
    }

    fn progress(&self) {
        bindings::progress(&self.0);
    }

    fn is_lost(&self) -> bool {
        bindings::is_lost(&self.0)
    }

    fn also_fences(&self, inner: &Self) -> bool {
        bindings::also_fences(&self.0, &inner.0)
    }

    fn end(&self, succeeded: Option<bool>) {
        bindings::end(&self.0, succeeded);
    }

    fn set_working(&self, is_working: Option<bool>) {
        bindings::set_working(&self.0, is_working);
    }
}

pub fn from_python(object: &Bound<'_, PyAny>, depth: usize) -> PyResult<Value> {
    let may_nest = depth < DEPTH_MAX;
    Ok(if object.is_none() {
        Value::Null
    } else if let Ok(text) = object.cast::<PyString>() {
        Value::Text(text.to_str()?.to_owned())
    } else if let Ok(bytes) = object.cast::<PyBytes>() {
        Value::Bytes(bytes.as_bytes().to_vec().into())
    } else if let Ok(handle) = object.cast::<Handle>() {
        Value::Handle(handle.get().0.clone())
    } else if let Ok(flag) = object.cast::<PyBool>() {
        Value::Bool(flag.is_true())
    } else if may_nest && let Ok(dict) = object.cast::<PyDict>() {
        // Iterating panics if another thread changes the dict, so this reads a copy.
        let fields = dict
            .copy()?
            .into_iter()
            .map(|(name, value)| Ok((name.str()?.to_str()?.to_owned().into(), from_python(&value, depth + 1)?)));
        Value::Map(fields.collect::<PyResult<_>>()?)
    } else if may_nest && (object.is_instance_of::<PyList>() || object.is_instance_of::<PyTuple>()) {
        Value::List(object.try_iter()?.map(|item| from_python(&item?, depth + 1)).collect::<PyResult<_>>()?)
    } else if object.is_instance_of::<PyByteArray>() || object.is_instance_of::<PyMemoryView>() {
        Value::Bytes(PyByteArray::from(object)?.to_vec().into())
    } else if let Some(number) = number(object)? {
        number
    } else {
        Value::Other(object.get_type().name()?.to_str()?.to_owned())
    })
}

/// Converts Python's numbers, number-like objects such as NumPy's scalars, and `timedelta`.
fn number(object: &Bound<'_, PyAny>) -> PyResult<Option<Value>> {
    let exact = |number: &Bound<'_, PyAny>| -> PyResult<Option<Value>> {
        if number.is_instance_of::<PyInt>() {
            // Extracting a `u64` fails only if the integer is out of range. Such an integer is
            // converted to a float.
            return Ok(Some(number.extract().map(Value::Integer).or_else(|_| number.extract().map(Value::Float))?));
        }
        Ok(number.cast::<PyFloat>().ok().map(|number| Value::Float(number.value())))
    };
    if let Some(number) = exact(object)? {
        return Ok(Some(number));
    }
    for method in ["__index__", "__float__", "total_seconds"] {
        if object.hasattr(method)? {
            match object.call_method0(method) {
                Err(error) if error.is_instance_of::<PyTypeError>(object.py()) => {}
                number => return exact(&number?),
            }
        }
    }
    Ok(None)
}

pub fn to_python(py: Python<'_>, value: Value) -> PyResult<Bound<'_, PyAny>> {
    match value {
        Value::Null | Value::Other(_) => Ok(py.None().into_bound(py)),
        Value::Bool(flag) => flag.into_bound_py_any(py),
        Value::Integer(number) => number.into_bound_py_any(py),
        Value::Float(number) => number.into_bound_py_any(py),
        Value::Text(text) => text.into_bound_py_any(py),
        Value::Bytes(bytes) => Ok(PyBytes::new(py, &bytes).into_any()),
        Value::Handle(handle) => Handle(handle).into_bound_py_any(py),
        Value::List(items) => {
            items.into_iter().map(|item| to_python(py, item)).collect::<PyResult<Vec<_>>>()?.into_bound_py_any(py)
        }
        Value::Map(fields) => {
            let dict = PyDict::new(py);
            for (name, value) in fields {
                dict.set_item(&*name, to_python(py, value)?)?;
            }
            Ok(dict.into_any())
        }
    }
}
