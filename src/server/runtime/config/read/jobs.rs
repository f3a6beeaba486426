//! Reads the list of monitored jobs.

use ringfence_input::values::positive_duration;
use ringfence_service::MonitoredJob;

use super::Reader;

const KEY: &str = "monitored_jobs";
/// Each job makes two time series on each member, and is compared with each success.
const JOBS_MAX: usize = 1000;

impl Reader<'_> {
    pub fn monitored_jobs(&mut self) -> Option<Vec<MonitoredJob>> {
        let text = self.text(KEY, "names with times, separated by commas, such as \"nightly=26h, report=90m\"")?;
        parse(text).map_err(|why| self.bad(KEY, why)).ok()
    }
}

fn parse(text: &str) -> Result<Vec<MonitoredJob>, String> {
    let mut jobs: Vec<MonitoredJob> = Vec::new();
    for part in text.split([',', '\n']).map(str::trim).filter(|part| !part.is_empty()) {
        let (name, time) = part.rsplit_once('=').map_or(("", ""), |(name, time)| (name.trim(), time));
        if name.is_empty() || name.contains('=') || name.trim_end_matches('*').contains('*') {
            return Err(format!("has {part:?}; write NAME=TIME or NAME*=TIME, with commas between the jobs"));
        }
        if !time.contains(char::is_alphabetic) {
            return Err(format!("has {part:?}; give the time a unit, such as 26h"));
        }
        let overdue_after = positive_duration(time).map_err(|why| format!("has {part:?}: {why}"))?;
        if jobs.iter().any(|job| job.name == name) {
            return Err(format!("has {name:?} twice"));
        }
        if jobs.len() == JOBS_MAX {
            return Err(format!("has more than {JOBS_MAX} jobs"));
        }
        jobs.push(MonitoredJob { name: name.to_owned(), overdue_after });
    }
    Ok(jobs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_as_people_type_it_or_names_its_flaw() {
        let jobs = parse(" Nightly=26H ,report/* = 1h 30m,\r\n").unwrap();
        let read: Vec<_> = jobs.iter().map(|job| (job.name.as_str(), job.overdue_after.as_secs())).collect();
        assert_eq!(read, [("Nightly", 26 * 3600), ("report/*", 5400)]);
        let flaws = [
            ("a=1h b=2h", "commas"),
            ("a=soon", "a=soon"),
            ("a=2h, a=1h", "twice"),
            ("*/a=1h", "NAME*"),
            ("nightly:26h", "NAME=TIME"),
            ("nightly=26", "a unit"),
        ];
        for (text, flaw) in flaws {
            assert!(parse(text).unwrap_err().contains(flaw), "{text}");
        }
    }
}
