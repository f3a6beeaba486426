//! The part of the packages for Python and Node that doesn't depend on the language.
//!
//! A package converts its arguments to a [`Value`] and starts a named operation on an [`Engine`].
//! The engine checks the arguments, runs the Rust client on its own thread, stores the outcome in
//! the [`Call`], and wakes the package. Clients, locks, sessions and watches cross as [`Handle`]s.
//!
//! # Invariants
//!
//! - No Rust thread enters the interpreter.
//! - All of the client's work runs on the engine's thread. Random number generators keep their
//!   state per thread, and `fork()` copies the caller's.
//! - A forked child neither uses nor drops its parent's objects: see [`PerProcess`].
//! - Dropping a call cancels it, and dropping the last handle of a lock releases it. So a lock that
//!   is granted just as its caller gives up doesn't stay held.
//! - A close, an exit, a hand-over or a hold limit reports the loss first, and releases a lock only
//!   after its work has ended. So does the loss of one lock of a set.
//! - A panic fails one call, never the process.
//!
//! # Files, in reading order
//!
//! | file | job |
//! |---|---|
//! | `engine` | runs and cancels calls |
//! | `operations` | lists the operations |
//! | `value`, `arguments`, `failure` | the data that crosses, its checks, and errors |
//! | `connection`, `claims`, `scope` | a client; waiting for a lock; closing |
//! | `hold`, `keeper`, `fence` | a held lock; the task that releases it; fenced SQL |
//! | `keys`, `transaction`, `sweep` | reads and fenced writes; deleting around claims |
//! | `streams`, `view`, `holders` | watches and observers; a live copy of a prefix; others' locks |
//! | `process`, `log` | `fork()`; the client's warnings |

mod arguments;
mod claims;
mod connection;
mod engine;
mod failure;
mod fence;
mod hold;
mod holders;
mod keeper;
mod keys;
mod log;
mod operations;
mod process;
mod scope;
mod streams;
mod sweep;
mod transaction;
mod value;
mod view;

pub use arguments::TimeUnit;
pub use engine::{Call, Engine, check, end, set_working};
pub use process::PerProcess;
pub use value::{DEPTH_MAX, Handle, Value};
