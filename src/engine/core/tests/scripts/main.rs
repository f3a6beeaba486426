//! Runs the scripts under `testscripts/`. A script has one command per line, followed by the
//! expected output. `testscripts/README.md` lists the commands.
//!
//! To update the expected outputs after an intended change, run `UPDATE_GOLDENFILES=1 cargo test -p
//! ringfence-core --test scripts`. Read every changed line before you commit.

mod input;
mod output;
mod records;
mod tree;
mod words;

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use goldenscript::Context;
use ringfence_core::{Entry, Request, State};

use crate::words::{Words, number};

/// The leader's wall clock runs this far ahead of the state's clock, so that a script's output
/// shows which of the two clocks a time came from.
const WALL_AHEAD_MS: u64 = 1_000_000;

/// Runs one script's commands. Each script has its own state.
#[derive(Default)]
struct Runner {
    state: State,
    clock_ms: u64,
    /// The requests collected since `begin`, which form one entry.
    gathered: Option<Vec<Request>>,
    show_changes: bool,
}

impl Runner {
    fn apply(&mut self, requests: Vec<Request>) -> Result<String, Box<dyn Error>> {
        let entry = Entry { clock_ms: self.clock_ms, wall_ms: self.clock_ms + WALL_AHEAD_MS, requests };
        let outcome = self.state.apply(&entry);
        self.state.verify_invariants()?;
        Ok(output::outcome(&entry, &outcome, self.show_changes))
    }

    fn requests(&mut self, requests: Vec<Request>) -> Result<String, Box<dyn Error>> {
        match &mut self.gathered {
            Some(gathered) => {
                gathered.extend(requests);
                Ok(String::new())
            }
            None => self.apply(requests),
        }
    }

    /// Takes a snapshot, restores it, and continues with the restored state.
    fn snapshot(&mut self) -> Result<String, Box<dyn Error>> {
        let records = self.state.records().collect::<Result<Vec<_>, _>>()?;
        let restored = State::restore(records.clone())?;
        if restored.records().collect::<Result<Vec<_>, _>>()? != records {
            return Err("the restored state gives other records".into());
        }
        self.state = restored;
        Ok(records.iter().map(|record| records::line(record) + "\n").collect())
    }
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = Words::from(command);
        let output = match command.name.as_str() {
            "clock" => {
                self.clock_ms = number(&mut args)?;
                Ok(String::new())
            }
            "tick" => {
                self.clock_ms = number(&mut args)?;
                self.apply(Vec::new())
            }
            "begin" => {
                self.gathered = Some(Vec::new());
                Ok(String::new())
            }
            "apply" => {
                let requests = self.gathered.take().ok_or("nothing was begun")?;
                self.apply(requests)
            }
            "show-changes" => {
                self.show_changes = true;
                Ok(String::new())
            }
            "snapshot" => self.snapshot(),
            name => match input::ask(&self.state, name, &mut args)? {
                Some(answer) => Ok(answer),
                None => self.requests(input::requests(name, &mut args)?),
            },
        }?;
        args.reject_rest()?;
        Ok(output)
    }
}

/// Runs one script, and returns the first difference from the expected output.
fn run(path: &Path) -> Result<(), String> {
    let expected = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    let actual = goldenscript::generate(&mut Runner::default(), &expected).map_err(|error| error.to_string())?;
    if actual == expected {
        return Ok(());
    }
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return std::fs::write(path, actual).map_err(|error| error.to_string());
    }
    let mut lines = expected.lines().zip(actual.lines()).enumerate();
    let mut wrong = String::from("the output differs");
    if let Some((at, (expected, actual))) = lines.find(|(_, (expected, actual))| expected != actual) {
        write!(wrong, " from line {}\n  expected: {expected}\n  actual:   {actual}", at + 1).unwrap();
    }
    Err(wrong)
}

/// All scripts in and below a folder.
fn scripts(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(scripts(&path));
        } else if path.extension().is_none() {
            found.push(path);
        }
    }
    found.sort();
    found
}

#[test]
fn every_script_produces_its_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts");
    let mut wrong = Vec::new();
    for path in scripts(&folder) {
        if let Err(why) = run(&path) {
            wrong.push(format!("{}: {why}", path.strip_prefix(&folder).unwrap().display()));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
