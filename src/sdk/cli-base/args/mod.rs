//! The options that commands share.

mod common;
mod global;
pub mod tls;

pub use self::common::{ReadArgs, RunArgs, TtlArgs};
pub use self::global::{Global, TokenArgs};
