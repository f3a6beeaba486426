//! Finds the server's binary.

use std::path::{Path, PathBuf};

use crate::error::ClusterError;

/// The environment variable that names the server's binary.
pub const VARIABLE: &str = "RINGFENCED";

/// Finds the program `name`. If the environment variable `variable` is set, its value is the path.
/// Otherwise searches the running program's directory and the parent of that directory, since cargo
/// puts test binaries into a subdirectory.
///
/// # Errors
/// If the program isn't found. The error lists the paths that were tried.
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
