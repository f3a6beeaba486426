//! Finds endpoints, certificates and credentials. The command line, Rust programs and the packages
//! for Python and Node all use this module, so one set of variables configures them all.

pub mod endpoints;
pub mod logins;
mod settings;

pub use settings::{Settings, SettingsError};
