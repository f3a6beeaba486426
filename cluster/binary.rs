//! Finds the server's binary.

use std::path::{Path, PathBuf};

use crate::error::ClusterError;

/// The environment variable that names the server's binary.
pub const VARIABLE: &str = "RINGFENCED";

/// Finds the program `name`: at the path in `variable` if that is set, otherwise beside the running
/// program, or one directory above it, since cargo puts tests into a subdirectory.
///
/// # Errors
/// If it isn't found. The error lists the paths that were tried.
pub fn find(name: &str, variable: &str) -> Result<PathBuf, ClusterError> {
    if let Some(path) = std::env::var_os(variable) {
        let path = PathBuf::from(path);
        return if path.is_file() { Ok(path) } else { Err(ClusterError::NoBinary { looked: vec![path] }) };
    }
    let own = std::env::current_exe().unwrap_or_default();
    let looked: Vec<PathBuf> = own.ancestors().skip(1).take(2).map(|directory: &Path| directory.join(name)).collect();
    match looked.iter().find(|path| path.is_file()) {
        Some(path) => Ok(path.clone()),
        None => Err(ClusterError::NoBinary { looked }),
    }
}
