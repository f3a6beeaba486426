//! Checks whether a program is ready for calls.

use std::{net::IpAddr, time::Duration};

use http::{Request, Uri, uri::Scheme};
use tokio::{net::TcpStream, time::timeout};

use crate::outgoing::{HttpClient, HttpError, full, uri};

const CHECK_TIME_MAX: Duration = Duration::from_secs(3);

/// A readiness check: either a GET that must answer with 2xx, or a TCP connection that must be
/// accepted.
#[derive(Debug)]
pub struct ReadinessCheck {
    url: Uri,
    http: Option<HttpClient>,
}

impl ReadinessCheck {
    /// Creates a check that sends a GET for `path` to `address`. Without a path, the check only
    /// connects.
    ///
    /// # Errors
    /// An invalid URL, or an address such as `0.0.0.0` that callers can't use.
    pub fn new(address: &str, path: Option<&str>) -> Result<Self, HttpError> {
        let check = Self { url: uri(address, path.unwrap_or("/"))?, http: path.map(|_| HttpClient::new()) };
        if check.host().parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
            return Err(HttpError::Address(format!(
                "{address} is for listening; give an address that callers can reach"
            )));
        }
        Ok(check)
    }

    fn host(&self) -> &str {
        self.url.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    /// Checks once, for at most 3 s.
    ///
    /// # Errors
    /// A message with the URL, and why the program isn't ready.
    pub async fn run(&self) -> Result<(), String> {
        let checked = timeout(CHECK_TIME_MAX, self.ask()).await;
        let checked = checked.unwrap_or_else(|_| Err(format!("no answer within {CHECK_TIME_MAX:?}")));
        checked.map_err(|why| format!("{}: {why}", self.url))
    }

    async fn ask(&self) -> Result<(), String> {
        let Some(http) = &self.http else {
            let port = self.url.port_u16().unwrap_or(if self.url.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 });
            return TcpStream::connect((self.host(), port)).await.map(drop).map_err(|error| error.to_string());
        };
        let mut request = Request::new(full(""));
        *request.uri_mut() = self.url.clone();
        let (head, mut body) = http.send(request).await.map_err(|error| error.to_string())?.into_parts();
        // Read the whole body, because servers log an error if their client disconnects in the
        // middle of a response.
        while let Some(Ok(_)) = http_body_util::BodyExt::frame(&mut body).await {}
        if head.status.is_success() { Ok(()) } else { Err(format!("the answer is {}", head.status)) }
    }
}
