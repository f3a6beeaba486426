//! `ringfence.node`: connects Node to the engine of `ringfence-bindings`.
//!
//! A finished call reports its number through a weak thread-safe function. The addon itself
//! therefore never keeps the process alive. `engine.ts` decides which calls keep it alive.

mod convert;

use std::{cell::RefCell, collections::HashMap, sync::Arc};

use napi::{
    bindgen_prelude::*,
    threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode},
};
use napi_derive::napi;
use ringfence_bindings::{self as bindings, Call, Handle, TimeUnit};

use crate::convert::{from_js, to_js};

#[napi]
pub struct Engine {
    /// The running calls. Declared before `engine`, so that they are dropped, and thereby
    /// cancelled, first. The engine can then still withdraw their claims while it shuts down.
    calls: RefCell<HashMap<i64, Call>>,
    engine: bindings::Engine,
    wake: Arc<ThreadsafeFunction<i64, (), i64, Status, false, true>>,
}

#[napi]
impl Engine {
    #[napi(constructor, catch_unwind)]
    pub fn new(wake: Function<'_, i64, ()>) -> Result<Self> {
        let wake = Arc::new(wake.build_threadsafe_function().weak::<true>().build()?);
        Ok(Self { engine: bindings::Engine::new(TimeUnit::Milliseconds)?, wake, calls: Default::default() })
    }

    /// Starts an operation. When the operation finishes, `wake` is called with `number`.
    #[napi(catch_unwind)]
    pub fn start(&self, number: i64, operation: String, arguments: Unknown<'_>) -> Result<()> {
        let wake = self.wake.clone();
        let call = self.engine.start(operation, from_js(arguments, 0)?, move || {
            wake.call(number, ThreadsafeFunctionCallMode::NonBlocking);
        });
        self.calls.borrow_mut().insert(number, call);
        Ok(())
    }

    /// Takes the outcome of a finished call.
    #[napi(catch_unwind)]
    pub fn take<'env>(&self, env: &'env Env, number: i64) -> Result<Unknown<'env>> {
        let call = self.calls.borrow_mut().remove(&number);
        to_js(env, call.and_then(|call| call.take()).into())
    }

    #[napi(catch_unwind)]
    pub fn cancel(&self, number: i64) {
        self.calls.borrow_mut().remove(&number);
    }

    /// Runs a short operation, and returns its outcome.
    #[napi(catch_unwind)]
    pub fn run<'env>(&self, env: &'env Env, operation: String, arguments: Unknown<'_>) -> Result<Unknown<'env>> {
        to_js(env, self.engine.run(operation, from_js(arguments, 0)?))
    }

    #[napi(catch_unwind)]
    pub fn check<'env>(&self, env: &'env Env, handle: &External<Handle>) -> Result<Unknown<'env>> {
        to_js(env, bindings::check(handle))
    }

    #[napi(catch_unwind)]
    pub fn progress(&self, handle: &External<Handle>) {
        bindings::progress(handle);
    }

    #[napi(catch_unwind)]
    pub fn also_fences(&self, outer: &External<Handle>, inner: &External<Handle>) -> bool {
        bindings::also_fences(outer, inner)
    }

    #[napi(catch_unwind)]
    pub fn end(&self, handle: &External<Handle>, succeeded: Option<bool>) {
        bindings::end(handle, succeeded);
    }

    #[napi(catch_unwind)]
    pub fn set_working(&self, handle: &External<Handle>, is_working: Option<bool>) {
        bindings::set_working(handle, is_working);
    }
}
