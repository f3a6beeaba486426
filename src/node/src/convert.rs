//! Converts between JavaScript's values and the engine's.

use napi::bindgen_prelude::*;
use ringfence_bindings::{DEPTH_MAX, Handle, Value};

/// `Number.MAX_SAFE_INTEGER`. Larger integers cause an error, because JavaScript would round them,
/// and a rounded fencing token is unsafe.
const INTEGER_MAX: u64 = (1 << 53) - 1;

pub fn from_js(value: Unknown<'_>, depth: usize) -> Result<Value> {
    Ok(match value.get_type()? {
        ValueType::Undefined | ValueType::Null => Value::Null,
        ValueType::Boolean => Value::Bool(bool::from_unknown(value)?),
        ValueType::String => Value::Text(String::from_unknown(value)?),
        ValueType::Number => {
            let number = f64::from_unknown(value)?;
            let is_integer = number.fract() == 0.0 && (0.0..=INTEGER_MAX as f64).contains(&number);
            if is_integer { Value::Integer(number as u64) } else { Value::Float(number) }
        }
        ValueType::External => Value::Handle(Handle::clone(&*ExternalRef::<Handle>::from_unknown(value)?)),
        ValueType::Object if value.is_typedarray()? => match Uint8Array::from_unknown(value) {
            Ok(bytes) => Value::Bytes(bytes.to_vec().into()),
            Err(_) => Value::Other("another typed array".to_owned()),
        },
        ValueType::Object if depth >= DEPTH_MAX => Value::Other("an object".to_owned()),
        ValueType::Object if value.is_array()? => {
            let items = Vec::<Unknown<'_>>::from_unknown(value)?;
            Value::List(items.into_iter().map(|item| from_js(item, depth + 1)).collect::<Result<_>>()?)
        }
        ValueType::Object => {
            let object = Object::from_unknown(value)?;
            let mut fields = Vec::new();
            for name in Object::keys(&object)? {
                if let Some(field) = object.get(&name)? {
                    fields.push((name.into(), from_js(field, depth + 1)?));
                }
            }
            Value::Map(fields)
        }
        ValueType::Function => Value::Other("a function".to_owned()),
        _ => Value::Other("a symbol or a bigint".to_owned()),
    })
}

pub fn to_js(env: &Env, value: Value) -> Result<Unknown<'_>> {
    match value {
        Value::Null | Value::Other(_) => Null.into_unknown(env),
        Value::Bool(flag) => flag.into_unknown(env),
        Value::Integer(number @ ..=INTEGER_MAX) => (number as f64).into_unknown(env),
        Value::Integer(number) => Err(Error::from_reason(format!("{number} is above Number.MAX_SAFE_INTEGER"))),
        Value::Float(number) => number.into_unknown(env),
        Value::Text(text) => text.into_unknown(env),
        Value::Bytes(bytes) => Buffer::from(bytes.to_vec()).into_unknown(env),
        Value::Handle(handle) => External::new(handle).into_unknown(env),
        Value::List(items) => {
            items.into_iter().map(|item| to_js(env, item)).collect::<Result<Vec<_>>>()?.into_unknown(env)
        }
        Value::Map(fields) => {
            let mut object = Object::new(env)?;
            for (name, value) in fields {
                object.set(name, to_js(env, value)?)?;
            }
            object.into_unknown(env)
        }
    }
}
