//! Lets the operators' page of one member check whether the other members are up.
//!
//! The page's content security policy allows the page to call `/v1/pulse` on each member, and each
//! member allows the other members' pages to read that path. The path needs no credentials, and
//! reveals no key, lock or user.

use axum::http::HeaderValue;
use ringfence_consensus::Member;
use ringfence_input::address::is_same_host;

/// The only path that one member's page may read on another member.
pub const PULSE_PATH: &str = "/v1/pulse";
const OWN_CONNECTIONS: &str = "connect-src 'self'";

/// The URL of a member's page, without a scheme. `None` if the address isn't a plain host and port.
pub fn page_of(address: &str) -> Option<String> {
    (is_plain(address) || address.parse::<std::net::SocketAddrV6>().is_ok()).then(|| format!("//{address}/"))
}

fn is_plain(address: &str) -> bool {
    let is_host = |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    address.split_once(':').is_some_and(|(host, port)| !host.is_empty() && is_host(host) && port.parse::<u16>().is_ok())
}

/// Adds each member's `/v1/pulse` URL to the page's content security policy. Skips members whose
/// address is IPv6 or has an underscore, which the policy's grammar doesn't allow.
pub fn widen(policy: &HeaderValue, members: &[Member]) -> Option<HeaderValue> {
    let (before, after) = policy.to_str().ok()?.split_once(OWN_CONNECTIONS)?;
    let addresses = members.iter().map(|member| member.client_address.as_str());
    let addresses = addresses.filter(|address| is_plain(address) && !address.contains('_'));
    let sources: String = addresses.flat_map(|address| [" ", address, PULSE_PATH]).collect();
    HeaderValue::try_from([before, OWN_CONNECTIONS, &sources, after].concat()).ok()
}

/// Whether an origin belongs to a member's page. The origin may name the member by its address, as
/// `localhost`, or by a configured name.
pub fn is_page(origin: &HeaderValue, members: &[Member], names: &[String]) -> bool {
    let Some((scheme, authority)) = origin.to_str().ok().and_then(|origin| origin.split_once("://")) else {
        return false;
    };
    let (host, port) = authority.rsplit_once(':').unwrap_or((authority, if scheme == "https" { "443" } else { "80" }));
    let mut addresses = members.iter().filter_map(|member| member.client_address.rsplit_once(':'));
    addresses.any(|(own, own_port)| own_port == port && (is_same_host(own, host) || host == "localhost"))
        || names.iter().any(|name| is_same_host(name, host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_cannot_change_the_policy_or_a_link() {
        let addresses = ["node1:7601", "[::1]:7602", "*:7603", "a;script-src:1", "user@host:1", "a/b:1", ""];
        let members = addresses.map(|address| Member { client_address: address.to_owned(), ..Member::default() });
        let policy = widen(&HeaderValue::from_static("connect-src 'self'; base-uri 'none'"), &members);
        assert_eq!(policy.unwrap(), "connect-src 'self' node1:7601/v1/pulse; base-uri 'none'");
        assert_eq!(addresses.into_iter().filter_map(page_of).collect::<Vec<_>>(), ["//node1:7601/", "//[::1]:7602/"]);
    }
}
