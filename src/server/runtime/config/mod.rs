//! The configuration: builds validated [`Settings`] from a TOML file, the environment
//! (`RINGFENCE_…`) and flags. Flags override the environment, which overrides the file.
//! `docs/configuration.md` is the user's guide.
//!
//! - [`keys`] lists the keys, and [`source`] collects their values.
//! - [`read`] checks each value, and [`settings`] checks the values against each other.
//! - `tls` and `jwt` check the files that the configuration names.
//! - [`collector`] checks the address that traces are sent to.
//! - [`flags`] defines the command line, and [`offline`] defines the commands that need no server.
//! - [`dev_data`] manages the temporary data directory of `--dev`.
//! - [`show`] prints the settings as text.

mod arguments;
mod audience;
pub mod collector;
pub mod dev_data;
mod error;
pub mod flags;
mod free_ports;
mod jwt;
pub mod keys;
mod log_format;
pub mod offline;
mod origin;
mod read;
mod settings;
mod show;
mod source;
#[cfg(test)]
mod tests;
#[cfg(not(madsim))]
mod tls;
mod trusted_network;
mod zookeeper;

pub use arguments::path_arg;
pub use error::ConfigError;
pub use log_format::LogFormat;
pub use origin::Origin;
pub use settings::Settings;
pub use source::{Value, Values};
pub use trusted_network::TrustedNetwork;
