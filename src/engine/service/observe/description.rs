//! Finds the program, host and process in a session's description.

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
};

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
