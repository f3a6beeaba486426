//! The configuration: builds validated [`Settings`] from a TOML file, the environment
//! (`RINGFENCE_…`) and flags. Later sources override earlier ones.
//!
//! [`keys`] lists the keys, and [`source`] collects their values. [`read`] checks each value, and
//! [`settings`] checks them against each other. `tls` and `jwt` check the files that keys name, and
//! [`collector`] the address for traces. [`flags`] defines the command line, and [`offline`] the
//! commands that need no server. [`dev_data`] holds the data of `--dev`, and [`show`] prints
//! settings as text. `docs/configuration.md` is the user's guide.

mod arguments;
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
mod zookeeper;

pub use error::ConfigError;
pub use log_format::LogFormat;
pub use origin::Origin;
pub use settings::Settings;
pub use source::{Value, Values};
