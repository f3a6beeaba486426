//! Checks members' addresses, which have the form `host:port`.

use std::net::{Ipv4Addr, Ipv6Addr};

/// Checks an advertised address: a host name, an IPv4 address or an IPv6 address in brackets, then
/// a colon and a port from 1 to 65535. It refuses an unspecified address such as 0.0.0.0, and an
/// IPv6 zone, because other machines can't use them.
///
/// # Errors
/// A description of the problem, such as "has no port". The caller puts the address before the
/// description.
pub fn check(address: &str) -> Result<(), String> {
    const FORM: &str = "it must be host:port, such as node1.example.org:7601, 10.0.0.1:7601 or [fd00::1]:7601";
    let Some((host, port)) = address.rsplit_once(':') else {
        return Err(format!("has no port; {FORM}"));
    };
    match port.parse::<u16>() {
        Ok(1..) if port.bytes().all(|byte| byte.is_ascii_digit()) => {}
        _ => {
            return Err(format!("has {port:?} for a port, which must be 1 to 65535; {FORM}"));
        }
    }
    if let Some(inner) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        return match inner.parse::<Ipv6Addr>() {
            Ok(ip) if ip.is_unspecified() => Err(unspecified()),
            Ok(_) => Ok(()),
            Err(_) if inner.contains('%') => Err("has an IPv6 zone, which names an interface of one machine; give an \
                                                  address without a zone, or a host name"
                .to_owned()),
            Err(_) => Err(format!("has no IPv6 address between the brackets; {FORM}")),
        };
    }
    if host.parse::<Ipv4Addr>().is_ok_and(|ip| ip.is_unspecified()) {
        return Err(unspecified());
    }
    if !is_host(host) {
        return Err(format!("has {host:?} for a host; {FORM}"));
    }
    Ok(())
}

/// Whether two hosts have the same name. Case and a final dot don't matter.
pub fn is_same_host(one: &str, other: &str) -> bool {
    without_final_dot(one).eq_ignore_ascii_case(without_final_dot(other))
}

/// A final dot only tells the resolver to try no search domains.
fn without_final_dot(host: &str) -> &str {
    host.strip_suffix('.').unwrap_or(host)
}

fn unspecified() -> String {
    "is an address to listen on, and others can't connect to it; give an address at which they can reach this member"
        .to_owned()
}

/// Checks a host name by RFC 1123, but allows underscores: at most 253 bytes, in labels of 1 to 63
/// letters, digits, `-` and `_`. A final dot may follow.
fn is_host(host: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
    };
    let numeric = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    // A name of only digits and dots must be a valid IPv4 address, so 10.0.0.256 is refused.
    let name = without_final_dot(host);
    name.len() <= 253 && name.split('.').all(is_label) && (!numeric || host.parse::<Ipv4Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_may_have_a_final_dot() {
        assert_eq!(check("node1.example.org.:7601"), Ok(()));
        for wrong in [".:7601", "node1..:7601", "10.0.0.1.:7601", "0.0.0.0.:7601"] {
            assert!(check(wrong).is_err(), "{wrong}");
        }
        assert!(check("[fe80::1%eth0]:7601").unwrap_err().contains("IPv6 zone"));
    }
}
