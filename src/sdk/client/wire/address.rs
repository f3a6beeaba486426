//! A member's address.

use std::{cmp::Ordering, fmt, sync::Arc};

use tonic::transport::Uri;

/// The URI of a member's client port: `http://host:port`, or `https://host:port` with TLS.
#[derive(Clone)]
pub(crate) struct Address(Arc<Parsed>);

struct Parsed {
    text: String,
    uri: Uri,
}

impl Address {
    /// Parses `host:port` or `http://host:port`, and with TLS also `https://host:port`. The result
    /// always uses the argument `scheme`, which is `https` if the client uses TLS.
    pub(crate) fn parse(endpoint: &str, scheme: &str) -> Result<Self, String> {
        let endpoint = endpoint.trim().trim_end_matches('/');
        let authority = match endpoint.split_once("://") {
            None => endpoint,
            Some(("http", authority)) => authority,
            Some(("https", authority)) if scheme == "https" => authority,
            Some(("https", _)) => {
                return Err(format!(
                    "endpoint {endpoint}: https needs TLS to be switched on, with the CA of the members"
                ));
            }
            Some((other, _)) => {
                return Err(format!("endpoint {endpoint}: scheme {other} is not supported, only http and https are"));
            }
        };
        let port = authority.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
        if authority.is_empty() || authority.contains('/') || !matches!(port, Some(Ok(1..))) {
            return Err(format!("endpoint {endpoint:?} is not of the form http://host:port"));
        }
        let text = format!("{scheme}://{authority}");
        let uri = text.parse::<Uri>().map_err(|error| format!("endpoint {endpoint:?}: {error}"))?;
        Ok(Self(Arc::new(Parsed { text, uri })))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0.text
    }

    pub(crate) fn uri(&self) -> &Uri {
        &self.0.uri
    }

    /// The host and the port.
    pub(crate) fn authority(&self) -> String {
        self.0.uri.authority().map(ToString::to_string).unwrap_or_default()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl PartialEq for Address {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Address {}

impl PartialOrd for Address {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Address {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_host_and_port() {
        let parse = |written, scheme| Address::parse(written, scheme).map(|address| address.to_string());
        assert_eq!(parse("127.0.0.1:7601", "http").as_deref(), Ok("http://127.0.0.1:7601"));
        assert_eq!(parse("http://node-1:7601/", "http").as_deref(), Ok("http://node-1:7601"));
        assert_eq!(parse("http://[::1]:7601", "http").as_deref(), Ok("http://[::1]:7601"));
        for written in ["node-1:7601", "http://node-1:7601", "https://node-1:7601/"] {
            assert_eq!(parse(written, "https").as_deref(), Ok("https://node-1:7601"), "{written}");
        }
        assert!(parse("https://node-1:7601", "http").is_err_and(|why| why.contains("https needs TLS")));
        for bad in ["", "node-1", "https://a:1", "http://:x", "a:0", "http://a:1/path", "a:99999", "a b:1"] {
            assert!(parse(bad, "http").is_err(), "{bad}");
        }
    }
}
