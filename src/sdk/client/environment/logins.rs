//! Finds the tokens that `ringfence login` saved. There is one token file for each member's
//! address, so that a client never sends a token to another cluster.

use std::{env, path::PathBuf};

/// The names of this machine.
const LOOPBACK: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

/// The directory of the tokens, or `None` if the user has no home directory.
pub fn directory() -> Option<PathBuf> {
    let given = |path: PathBuf| Some(path).filter(|path| !path.as_os_str().is_empty());
    let config = env::var_os("XDG_CONFIG_HOME").and_then(|path| given(path.into()));
    // System services may run without `HOME`, so fall back to the home directory in the system's
    // user database.
    let config = config.or_else(|| env::home_dir().and_then(given).map(|home| home.join(".config")))?;
    Some(config.join("ringfence/tokens"))
}

/// Returns the name of the token file for an endpoint, such as `127.0.0.1:7601`.
pub fn name(endpoint: &str) -> String {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    address.replace(['/', '\0'], "_")
}

/// Returns the names under which a token for this endpoint may have been saved: the address as
/// typed, the address in lowercase, and for a loopback address its other spellings.
fn names(endpoint: &str) -> Vec<String> {
    let name = name(endpoint);
    let lower = name.to_ascii_lowercase();
    let mut names = vec![name, lower.clone()];
    if let Some((host, port)) = lower.rsplit_once(':').filter(|(host, _)| LOOPBACK.contains(host)) {
        names.extend(LOOPBACK.iter().filter(|other| **other != host).map(|other| format!("{other}:{port}")));
    }
    names
}

/// Returns the first token file that exists for any of these endpoints.
pub fn find(endpoints: &[String]) -> Option<PathBuf> {
    let directory = directory()?;
    let names = endpoints.iter().flat_map(|endpoint| names(endpoint));
    names.map(|name| directory.join(name)).find(|file| file.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_its_other_spellings() {
        assert_eq!(names("http://db1:7601"), ["db1:7601", "db1:7601"]);
        assert_eq!(names("https://LocalHost:1")[1..], ["localhost:1", "127.0.0.1:1", "[::1]:1"]);
    }
}
