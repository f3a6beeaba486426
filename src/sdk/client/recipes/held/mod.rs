//! A lock after its grant. The [`LockGuard`] owns it, and the work uses it through a [`HeldLock`].

mod end;
mod guard;
mod handle;
mod kv;
mod revocation;
mod successor;
mod work;

pub use end::JobEnd;
pub use guard::LockGuard;
pub use handle::{HeldLock, LOSS_LOG_TARGET};
pub use kv::FencedKv;
pub(super) use successor::successor;
pub(super) use work::Panic;
