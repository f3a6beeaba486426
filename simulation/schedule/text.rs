//! The file format of a schedule. Each line has one setting or one fault, and `#` starts a comment.
//!
//! ```text
//! seed 7
//! servers 3
//! 1 at 1250 kill whom=leader kept=nothing down_ms=800
//! 2 on entries-written 3 after 0 alone whom=there clients=none ms=2000
//! 3 on mark:vote-was-refused 1 after 0 pause whom=peer ms=500
//! ```
//!
//! Lines that begin with `lasting` describe the [ending](super::ending).

use std::{fmt, str::FromStr};

use ringfence_probes::hooks::Happening;

use super::{Fault, Profile, Schedule, Timed, When, draw::HAPPENINGS, faults::Parts, fields::number};

/// Returns all events that can trigger a fault: the common events, the events that signal rare
/// situations, and marks.
pub fn happenings() -> impl Iterator<Item = Happening> {
    let rare = super::moments::happenings().chain(super::aimed::happenings()).chain([super::doubts::HAPPENING]);
    HAPPENINGS.iter().copied().chain(rare).chain(super::lapses::EVENTS.map(|(event, _)| event))
}

/// Returns an event's name in a schedule file: `VoteWritten` is `vote-written`, and the mark
/// "vote was refused" is `mark:vote-was-refused`.
fn happening_name(happening: Happening) -> String {
    if let Happening::Mark(mark) = happening {
        return format!("mark:{}", mark.replace(' ', "-"));
    }
    let mut name = String::new();
    for letter in format!("{happening:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.extend(letter.to_lowercase());
    }
    name
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            When::At(ms) => write!(f, "at {ms}"),
            When::On { happening, nth, delay_ms } => {
                write!(f, "on {} {nth} after {delay_ms}", happening_name(*happening))
            }
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind())?;
        self.parts().into_iter().try_for_each(|(name, word)| write!(f, " {name}={word}"))
    }
}

impl fmt::Display for Timed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Timed { id, when, fault } = self;
        write!(f, "{id} {when} {fault}")
    }
}

/// With `{:#}`, a comment above each fault describes it.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "profile {}", self.profile.name())?;
        for (name, value) in self.numbers() {
            writeln!(f, "{name} {value}")?;
        }
        for (name, value) in &self.limits {
            writeln!(f, "{name} {value}")?;
        }
        let timed = self.faults.iter().map(|timed| (timed.to_string(), timed.fault.sentence(|_| None)));
        let lasting = self.ending.iter().flat_map(|ending| ending.lines());
        for (line, sentence) in timed.chain(lasting.map(|(line, sentence)| (format!("lasting {line}"), sentence))) {
            if f.alternate() {
                writeln!(f, "# {sentence}.")?;
            }
            writeln!(f, "{line}")?;
        }
        Ok(())
    }
}

impl FromStr for When {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        match words[..] {
            ["at", ms] => Ok(When::At(number(ms)?)),
            ["on", name, nth, "after", delay] => {
                let known = happenings().find(|happening| happening_name(*happening) == name);
                let happening = known.ok_or_else(|| format!("`{name}` is no known event"))?;
                Ok(When::On { happening, nth: number(nth)?, delay_ms: number(delay)? })
            }
            _ => Err(format!("`{text}` is no trigger: expected `at MS` or `on WHAT NTH after MS`")),
        }
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, mut parts) = Parts::split(text)?;
        let fault = Fault::from_parts(kind, &mut parts)?;
        parts.finish(kind).map(|()| fault)
    }
}

impl FromStr for Timed {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let mut words = line.split_whitespace();
        let id = number(words.next().unwrap_or_default())?;
        let words: Vec<&str> = words.collect();
        // A trigger has two words (`at MS`) or five (`on WHAT NTH after MS`).
        let moment = if words.first() == Some(&"on") { 5 } else { 2 };
        let (when, fault) = words.split_at(moment.min(words.len()));
        Ok(Timed { id, when: when.join(" ").parse()?, fault: fault.join(" ").parse()? })
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut schedule = Schedule::quiet(0, Profile::Calm);
        for (place, line) in text.lines().enumerate() {
            let line = line.split('#').next().unwrap_or_default().trim();
            if !line.is_empty() {
                schedule.line(line).map_err(|why| format!("line {}: {why}", place + 1))?;
            }
        }
        Ok(schedule)
    }
}

impl Schedule {
    fn line(&mut self, line: &str) -> Result<(), String> {
        if line.starts_with(|first: char| first.is_ascii_digit()) {
            self.faults.push(line.parse()?);
            return Ok(());
        }
        let (name, value) = line.split_once(' ').ok_or_else(|| format!("`{name}` has no value", name = line))?;
        let value = value.trim();
        match name {
            "profile" => self.profile = value.parse()?,
            "lasting" => self.ending.get_or_insert_default().read(value)?,
            "seed" => self.seed = number(value)?,
            "servers" => self.servers = number(value)?,
            "level" => self.level = number(value)?,
            "clients" => self.clients = number(value)?,
            "seconds" => self.seconds = number(value)?,
            "small" => self.is_small = number::<u8>(value)? != 0,
            "heartbeat_ms" => self.heartbeat_ms = number(value)?,
            "election_ms" => self.election_ms = number(value)?,
            "snapshot_entries" => self.snapshot_entries = number(value)?,
            "snapshot_bytes" => self.snapshot_bytes = number(value)?,
            "keep_entries" => self.keep_entries = number(value)?,
            "sync_us" => self.sync_us = number(value)?,
            "round_trip_ms" => self.round_trip_ms = number(value)?,
            "kbit_per_s" => self.kbit_per_s = number(value)?,
            "preferred" => self.preferred = number(value)?,
            _ => match super::limits::names().find(|limit| *limit == name) {
                Some(limit) => _ = self.limits.insert(limit, number(value)?),
                None => return Err(format!("`{name}` is no setting")),
            },
        }
        Ok(())
    }

    /// The settings that are numbers, with their names.
    fn numbers(&self) -> [(&'static str, u64); 15] {
        [
            ("seed", self.seed),
            ("servers", self.servers.into()),
            ("level", self.level.into()),
            ("clients", self.clients.into()),
            ("seconds", self.seconds.into()),
            ("small", self.is_small.into()),
            ("heartbeat_ms", self.heartbeat_ms),
            ("election_ms", self.election_ms),
            ("snapshot_entries", self.snapshot_entries),
            ("snapshot_bytes", self.snapshot_bytes),
            ("keep_entries", self.keep_entries),
            ("sync_us", self.sync_us),
            ("round_trip_ms", self.round_trip_ms),
            ("kbit_per_s", self.kbit_per_s),
            ("preferred", self.preferred),
        ]
    }
}
