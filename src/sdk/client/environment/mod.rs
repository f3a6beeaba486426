//! Finds endpoints, certificates and credentials. The command line, Rust programs and the packages
//! for Python and Node all use this module, so one set of variables configures them all.

mod client;
pub mod endpoints;
pub mod logins;
mod numbering;
mod password;
mod settings;

pub use numbering::numbered_writes;
pub use password::Login;
pub use settings::{Settings, SettingsError};
