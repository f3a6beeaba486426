//! The program's exit codes.

/// The command line or the configuration is wrong. The systemd unit doesn't restart the server
/// after this code, so a start uses it only for causes that need a person.
pub const WRONG_CONFIGURATION: u8 = 2;
/// The server can't start, or an offline command such as `restore` has failed.
pub const CANNOT_START: u8 = 3;
/// The server had started, but can't continue.
pub const CANNOT_GO_ON: u8 = 4;
