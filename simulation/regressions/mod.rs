//! The kept schedules in this directory. Each must show that it still reaches its bug.

use std::{fs, path::PathBuf};

use ringfence_probes::Bug;

use crate::{
    checkers::Broken,
    run::{Options, Outcome, run},
    schedule::Schedule,
};

/// Any change of the code shifts the timing, so a schedule gets this many seeds to reach its bug.
const SEEDS_MAX: usize = 40;

/// A schedule that once showed a bug.
pub struct Regression {
    pub path: PathBuf,
    /// The planted mistake that switches the fix off.
    pub mistake: Option<Bug>,
    /// Without such a mistake, the mark of the state in which the bug struck.
    mark: Option<String>,
    pub schedule: Schedule,
}

/// Reads all kept schedules.
///
/// # Panics
/// If a file is invalid, or names neither a mistake nor a mark.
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
    let mark = text.lines().find_map(|line| line.strip_prefix("# reaches ")).map(str::to_owned);
    if mistake.is_some() == mark.is_some() {
        return Err("it needs either `# mistake NAME` with a known name, or `# reaches MARK`".to_owned());
    }
    Ok(Regression { path, mistake, mark, schedule: text.parse()? })
}

impl Regression {
    /// Runs the faults with this seed's timing, and returns the first violation.
    #[must_use]
    pub fn broken(&self, seed: u64, has_mistake: bool) -> Option<Broken> {
        self.replay(seed, has_mistake).first_broken().cloned()
    }

    /// Finds a seed that reaches the bug, and checks that today's code passes it.
    ///
    /// # Errors
    /// If no seed reaches the bug, or a run without the mistake fails.
    pub fn check(&self) -> Result<(), String> {
        for seed in (self.schedule.seed..).take(SEEDS_MAX) {
            if self.mistake.is_some() && self.broken(seed, true).is_none() {
                continue;
            }
            let fixed = self.replay(seed, false);
            if let Some(broken) = fixed.first_broken() {
                return Err(format!("seed {seed} fails: {broken:?}"));
            }
            if self.mark.as_deref().is_none_or(|mark| fixed.marks.contains_key(mark)) {
                return Ok(());
            }
        }
        Err(format!("none of {SEEDS_MAX} seeds reaches its bug"))
    }

    fn replay(&self, seed: u64, has_mistake: bool) -> Outcome {
        let schedule = Some(Schedule { seed, ..self.schedule.clone() });
        run(seed, &Options { schedule, bug: self.mistake.filter(|_| has_mistake), ..Options::default() })
    }
}
