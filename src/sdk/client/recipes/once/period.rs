//! The name and the lifetime of a recurring job's runs.
//!
//! The clients for Go and Java follow the same rules. `tests/data/jobs/periods.tsv` has examples.

use std::{fmt, str::FromStr, time::Duration};

use jiff::{
    Timestamp,
    tz::{AmbiguousOffset, TimeZone},
};

use crate::call::{Error, Result};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How often a job recurs. For [`Once::per`](crate::Once::per).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Period {
    /// Runs have names such as `tick/2026-03-01T12:30`.
    Minute,
    /// Runs have names such as `sync/2026-03-01T12`.
    Hour,
    /// Runs have names such as `backup/2026-03-01`.
    Day,
    /// Runs have names such as `report/2026-W09`. Weeks begin on Monday, as in ISO 8601.
    Week,
    /// Runs have names such as `invoices/2026-03`.
    Month,
}

impl Period {
    const ALL: [Self; 5] = [Self::Minute, Self::Hour, Self::Day, Self::Week, Self::Month];

    /// How long the cluster remembers a run: three periods, and at least a week. A week covers a
    /// machine whose clock or zone is wrong.
    pub(super) fn keep(self) -> Duration {
        match self {
            Self::Minute | Self::Hour | Self::Day => 7 * DAY,
            Self::Week => 3 * 7 * DAY,
            Self::Month => 3 * 31 * DAY,
        }
    }

    /// Names the period that includes `instant`, as `date` does. The second pass of a repeated hour
    /// also gets its offset, because it would otherwise count as done.
    fn label(self, instant: Timestamp, zone: &TimeZone) -> String {
        let local = instant.to_zoned_datetime(zone.clone());
        let offsets = zone.to_ambiguous_timestamp(local.datetime()).offset();
        let is_second_pass = matches!(offsets, AmbiguousOffset::Fold { after, .. } if after == local.offset());
        let format = match self {
            Self::Minute if is_second_pass => "%FT%H:%M%z",
            Self::Minute => "%FT%H:%M",
            Self::Hour if is_second_pass => "%FT%H%z",
            Self::Hour => "%FT%H",
            Self::Day => "%F",
            Self::Week => "%G-W%V",
            Self::Month => "%Y-%m",
        };
        local.strftime(format).to_string()
    }
}

impl fmt::Display for Period {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Minute => "minute",
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Week => "week",
            Self::Month => "month",
        })
    }
}

impl FromStr for Period {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = Self::ALL.into_iter().find(|period| period.to_string().eq_ignore_ascii_case(text.trim()));
        found.ok_or_else(|| Error::InvalidArgument {
            message: format!("{text:?} is no period; use minute, hour, day, week or month"),
        })
    }
}

/// A job that recurs in each period of a time zone.
#[derive(Clone, Debug)]
pub(super) struct Schedule {
    job: Vec<u8>,
    pub(super) period: Period,
    zone: TimeZone,
}

impl Schedule {
    pub(super) fn new(job: &[u8], period: Period, zone: Option<&str>) -> Result<Self> {
        let zone = zone.map_or_else(local_zone, named_zone)?;
        Ok(Self { job: job.to_vec(), period, zone })
    }

    /// The name of the present period's run.
    pub(super) fn present_run(&self) -> Vec<u8> {
        [&self.job, &b"/"[..], self.period.label(Timestamp::now(), &self.zone).as_bytes()].concat()
    }

    /// The zone's name, or its present offset if it has none.
    pub(super) fn zone(&self) -> String {
        let offset = || Timestamp::now().to_zoned_datetime(self.zone.clone()).strftime("UTC%:z").to_string();
        self.zone.iana_name().map_or_else(offset, str::to_owned)
    }
}

fn named_zone(name: &str) -> Result<TimeZone> {
    TimeZone::get(name.trim()).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| unknown_zone(&format!("{name:?}")))
}

/// A machine without a zone keeps UTC. A misspelt `TZ` is an error, because UTC would name other
/// runs than the rest of the fleet does.
fn local_zone() -> Result<TimeZone> {
    let variable = std::env::var_os("TZ");
    // jiff caches the system's zone for minutes, and would miss a program's own change of `TZ`.
    let named = variable.as_ref().and_then(|name| named_zone(name.to_str()?).ok());
    named.map_or_else(TimeZone::try_system, Ok).or_else(|_| match variable {
        // Many images set this, also those that lack the file.
        Some(name) if name != ":/etc/localtime" => Err(unknown_zone(&format!("TZ={name:?}"))),
        _ => Ok(TimeZone::UTC),
    })
}

fn unknown_zone(name: &str) -> Error {
    Error::InvalidArgument { message: format!("{name} is no known time zone; use a name such as Europe/Berlin or UTC") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_have_the_names_and_the_lifetimes_of_the_shared_table() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/data/jobs/periods.tsv");
        let table = std::fs::read_to_string(path).unwrap();
        let rows: Vec<_> = table.lines().filter(|line| !line.starts_with('#')).collect();
        assert!(rows.len() > 20);
        for row in rows {
            let [instant, zone, period, label, days] = row.split('\t').collect::<Vec<_>>()[..] else { panic!("{row}") };
            let period: Period = period.parse().unwrap();
            assert_eq!(period.label(instant.parse().unwrap(), &named_zone(zone).unwrap()), label, "{row}");
            assert_eq!(period.keep(), DAY * days.parse::<u32>().unwrap(), "{row}");
        }
    }

    #[test]
    fn a_misspelt_period_or_zone_is_named() {
        assert!("daily".parse::<Period>().unwrap_err().to_string().contains("\"daily\" is no period"));
        for zone in ["Europe/Berln", "", "Etc/Unknown", "../../etc/passwd"] {
            assert!(named_zone(zone).unwrap_err().to_string().contains("is no known time zone"), "{zone}");
        }
    }
}
