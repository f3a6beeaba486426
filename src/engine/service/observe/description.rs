//! Finds the program, host and process in a session's description.

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
};

use ringfence_core::{SessionId, Tenure};

use crate::ended::NAMELESS;

/// The parts of a description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Described<'a> {
    pub program: &'a str,
    pub host: Option<&'a str>,
    pub process: Option<u32>,
}

impl<'a> Described<'a> {
    /// Reads `HOST COMMAND[PID]: PROGRAM`, or `PROGRAM (process PID) on HOST`. In the second form
    /// the process and the host are optional, and `at` may replace `on`. If the host is an IP
    /// address, the `on` or `at` may be left out.
    pub fn parse(owner: &'a str) -> Self {
        Self::of_command(owner).unwrap_or_else(|| {
            let (rest, host) = split_host(owner).map_or((owner, None), |(rest, host)| (rest, Some(host)));
            let (program, process) = split_process(rest).map_or((rest, None), |(program, id)| (program, Some(id)));
            Self { program, host, process }
        })
    }

    /// Names the client for people, as in `backup on web-3`.
    pub fn in_words(&self, session: impl Display) -> String {
        match self.host {
            _ if self.program.is_empty() => format!("Session {session}"),
            Some(host) => format!("{} on {host}", self.program),
            None => self.program.to_owned(),
        }
    }

    fn of_command(owner: &'a str) -> Option<Self> {
        let (head, rest) = owner.split_once('[')?;
        let ((host, command), (process, program)) = (head.split_once(' ')?, rest.split_once("]: ")?);
        let (host, process) = (Some(host).filter(|host| !host.is_empty()), Some(process.parse().ok()?));
        (!command.contains(' ')).then_some(Self { program, host, process })
    }
}

/// Names a holder by all that a person can search for: its program and host, its session's id as
/// its own protocol prints it, and its value.
pub(crate) fn holder(owner: &str, session: SessionId, value: &[u8]) -> String {
    let words = Described::parse(owner).in_words(session);
    let is_random = |rest: &str| rest.len() <= 9 && rest.trim().chars().all(|digit| digit.is_ascii_hexdigit());
    let words = match owner.strip_prefix("etcd lease") {
        // Restored leases, and those that an older member granted, lack their ids.
        Some(rest) if is_random(rest) => format!("etcd lease {session}"),
        _ if owner.starts_with("ZooKeeper client ") => format!("{owner}, session {:#x}", session.0),
        _ if owner.starts_with(NAMELESS) => format!("{words}, id {}", session.0),
        _ => words,
    };
    match text_of(value) {
        text if text.is_empty() => words,
        text => format!("{words}, value \"{text}\""),
    }
}

/// Returns the start of a value, or nothing if it isn't text.
pub(crate) fn text_of(value: &[u8]) -> String {
    let start = &value[..value.len().min(Tenure::VALUE_BYTES_MAX)];
    let text = start.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // The cut may split a character of up to four bytes.
    match start.len() - text.len() {
        0..4 if start.len() == Tenure::VALUE_BYTES_MAX => format!("{text}…"),
        0 => text.to_owned(),
        _ => String::new(),
    }
}

fn split_host(owner: &str) -> Option<(&str, &str)> {
    let (rest, host) = owner.trim_end().rsplit_once(' ')?;
    let program = rest.strip_suffix(" on").or_else(|| rest.strip_suffix(" at"));
    if host.parse::<SocketAddr>().is_ok() {
        let (address, _port) = host.rsplit_once(':')?;
        return Some((program.unwrap_or(rest), address.trim_matches(['[', ']'])));
    }
    Some((program.or_else(|| host.parse::<IpAddr>().is_ok().then_some(rest))?, host))
}

fn split_process(text: &str) -> Option<(&str, u32)> {
    let (rest, process) = text.strip_suffix(')')?.rsplit_once(' ')?;
    Some((rest.strip_suffix(" (process")?, process.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_has_the_id_that_its_protocol_prints_and_a_value_that_is_text() {
        let named = |owner, value| holder(owner, SessionId(0xabc), value);
        assert_eq!(named("etcd lease 32203bc2", b"anna"), r#"etcd lease 0000000000000abc, value "anna""#);
        assert_eq!(named("ZooKeeper client [::1]:7", b"\xff"), "ZooKeeper client [::1]:7, session 0xabc");
        assert_eq!(named("gRPC client curl at 10.0.0.7", b""), "gRPC client curl on 10.0.0.7, id 2748");
        assert_eq!(text_of("€".repeat(40).as_bytes()), "€".repeat(33) + "…");
    }

    #[test]
    fn the_descriptions_of_all_clients_are_split() {
        for (owner, program, host, process) in [
            ("web-3 ringfence[4411]: saga work", "saga work", Some("web-3"), Some(4411)),
            (" ringfence[1]: job", "job", None, Some(1)),
            ("billing (process 7)", "billing", None, Some(7)),
            ("billing (process 7) on web-3", "billing", Some("web-3"), Some(7)),
            ("curl/8.5.0 at ::1", "curl/8.5.0", Some("::1"), None),
            ("a job[x]: (process y)", "a job[x]: (process y)", None, None),
            ("ZooKeeper client 10.0.0.7:4411", "ZooKeeper client", Some("10.0.0.7"), None),
            ("", "", None, None),
        ] {
            assert_eq!(Described::parse(owner), Described { program, host, process });
        }
    }
}
