//! The kept schedules in this directory. Each names the planted mistake that switches its fix off.

use std::{fs, path::PathBuf};

use ringfence_probes::Bug;

use crate::{
    checkers::Broken,
    run::{Options, run},
    schedule::Schedule,
};

/// A schedule that once showed a bug.
pub struct Regression {
    pub path: PathBuf,
    /// `None` if a dependency or the simulator has the fix, or a unit test guards it.
    pub mistake: Option<Bug>,
    pub schedule: Schedule,
}

/// Reads all kept schedules.
///
/// # Panics
/// If a file is invalid, or names no mistake.
#[must_use]
pub fn all() -> Vec<Regression> {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/regressions")).expect("the kept schedules");
    let mut paths: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "schedule"));
    paths.sort();
    paths.into_iter().map(|path| read(path.clone()).unwrap_or_else(|why| panic!("{}: {why}", path.display()))).collect()
}

fn read(path: PathBuf) -> Result<Regression, String> {
    let text = fs::read_to_string(&path).map_err(|error| error.to_string())?;
    let name = text.lines().find_map(|line| line.strip_prefix("# mistake "));
    let mistake = Bug::ALL.iter().copied().find(|bug| Some(bug.name()) == name);
    if mistake.is_none() && name != Some("none") {
        return Err("no `# mistake NAME` names a mistake".to_owned());
    }
    Ok(Regression { path, mistake, schedule: text.parse()? })
}

impl Regression {
    /// Runs the faults with this seed's timing, and returns the first violation.
    #[must_use]
    pub fn broken(&self, seed: u64, has_mistake: bool) -> Option<Broken> {
        let (schedule, bug) = (Some(Schedule { seed, ..self.schedule.clone() }), self.mistake.filter(|_| has_mistake));
        run(seed, &Options { schedule, bug, ..Options::default() }).first_broken().cloned()
    }
}
