//! The destination of a step's request: a URL, or a path at a registered service.

use std::fmt;

use http::Uri;
use http::uri::PathAndQuery;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Target {
    Url(Uri),
    Service { name: String, path: PathAndQuery },
}

const FORMS: &str = "write a URL like https://bank.example/charge, or a registered service like shop/bank:/charge";

impl Target {
    /// Errors don't quote the text, which may contain a secret.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (before, after) = text.split_once(":/").ok_or(FORMS)?;
        if text.contains(char::is_whitespace) {
            return Err("it contains a blank; in a path, write %20".to_owned());
        }
        let is_http = ["http", "https"].iter().any(|scheme| before.eq_ignore_ascii_case(scheme));
        match (is_http, after.starts_with('/')) {
            (true, true) => url(text).map(Self::Url),
            (false, false) => {
                ringfence_patterns::check_name(before).map_err(|error| error.to_string())?;
                let path = format!("/{after}").parse().map_err(|error| format!("the path is not valid: {error}"))?;
                Ok(Self::Service { name: before.to_owned(), path })
            }
            _ => Err(FORMS.to_owned()),
        }
    }
}

fn url(text: &str) -> Result<Uri, String> {
    let url: Uri = text.parse().map_err(|error| format!("the URL is not valid: {error}"))?;
    let authority = url.authority().filter(|authority| !authority.host().is_empty()).ok_or("the URL has no host")?;
    if authority.as_str().contains('@') {
        return Err("the URL contains a user; set Authorization in the step's `headers` instead".to_owned());
    }
    // The HTTP client would silently use the default port.
    if authority.as_str() != authority.host() && authority.port_u16().is_none_or(|port| port == 0) {
        return Err("the URL's port is not a number from 1 to 65535".to_owned());
    }
    Ok(url)
}

/// Leaves out the query: errors are stored in the cluster, and queries often carry keys.
impl fmt::Display for Target {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(url) => out.write_str(url.to_string().split('?').next().unwrap_or_default()),
            Self::Service { name, path } => write!(out, "{name}:{}", path.path()),
        }
    }
}
