//! The language-independent code that the Python and Node packages share.
//!
//! A package converts its arguments to a [`Value`] and starts a named operation on an [`Engine`].
//! The engine checks the arguments, runs the Rust client on the engine's thread, stores the outcome
//! in the [`Call`], and wakes the package. Clients, locks, sessions and watches are passed between
//! the package and the engine as [`Handle`]s.
//!
//! # Invariants
//!
//! - No Rust thread enters the interpreter.
//! - All of the client's work runs on the engine's thread. Random number generators keep their
//!   state per thread, and `fork()` copies the calling thread, so a child would repeat any numbers
//!   that its parent draws there.
//! - A forked child neither uses nor drops its parent's objects: see [`PerProcess`].
//! - Dropping a call cancels the call, and dropping a lock's last handle releases the lock. So a
//!   lock that is granted just as its caller gives up doesn't stay held.
//! - When the engine itself gives up a lock, it first reports the loss, and releases the lock only
//!   after the protected work has ended. This happens when the client closes, the program exits or
//!   gets SIGTERM, a leader yields, a lock reaches one of its limits, or another lock of the same
//!   set is lost.
//! - A panic fails one call, never the process.
//!
//! # Files, in reading order
//!
//! | file | job |
//! |---|---|
//! | `engine` | runs and cancels calls |
//! | `operations` | lists the operations |
//! | `value`, `arguments`, `failure` | define values, check arguments, and define errors |
//! | `connection`, `claims`, `scope` | create and close clients, and wait for locks |
//! | `hold`, `keeper`, `fence` | represent a held lock, release it, and build fenced SQL |
//! | `candidacy` | reports a campaign's status |
//! | `keys`, `transaction`, `sweep` | read and write keys; deletions skip claims |
//! | `enclosing` | fences a write with the locks of the blocks around it |
//! | `streams`, `view`, `holders` | follow changes, mirror a prefix, and list a lock's holders |
//! | `process`, `log` | guard against `fork()`, and forward the client's warnings |

mod arguments;
mod candidacy;
mod claims;
mod connection;
mod enclosing;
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
pub use enclosing::also_fences;
pub use engine::{Call, Engine, check, end, is_lost, progress, remaining, set_working, terminate};
pub use process::PerProcess;
pub use value::{DEPTH_MAX, Handle, Value};
