//! Tests of the `simulation` program: seeds pass, don't depend on earlier seeds, saved schedules
//! pass, and a build without madsim explains how to run the simulation.

use std::process::{Command, Output};

fn simulation(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_simulation")).args(arguments).output().expect("the program runs")
}

fn out(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_schedule_is_printed_as_it_is_read() {
    let printed = simulation(&["--print-schedule", "7", "--profile", "five"]);
    let schedule: ringfence_simulation::schedule::Schedule = out(&printed).parse().expect("a schedule");
    assert_eq!((schedule.seed, schedule.servers), (7, 5));
    assert_eq!(schedule.to_string(), out(&printed));
}

#[test]
fn everything_that_can_be_chosen_is_listed() {
    let list = out(&simulation(&["--list"]));
    assert!(["drift", "lost-disk", "vote-before-sync"].iter().all(|name| list.contains(name)), "{list}");
}

#[cfg(madsim)]
mod simulated {
    use super::*;

    #[test]
    fn a_trace_does_not_depend_on_the_earlier_seeds_of_its_process() {
        let second_seed = |seeds: &[&str]| {
            let options = ["--profile", "breaker", "--seconds", "30", "--jobs", "1", "--json"];
            let printed = out(&simulation(&[seeds, &options].concat()));
            let mut lines = printed.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
            lines.find(|line| line["seed"] == 2).expect("a line for the seed")["trace"].to_string()
        };
        assert_eq!(second_seed(&["--seeds", "2", "--from", "1"]), second_seed(&["--seeds", "1", "--from", "2"]));
    }

    #[test]
    fn seeds_pass_with_and_without_faults() {
        for (profile, seconds) in [("calm", "5"), ("default", "1")] {
            let output = simulation(&["--seeds", "4", "--seconds", seconds, "--profile", profile]);
            assert!(output.status.success(), "{profile}: {}", out(&output));
        }
    }

    #[test]
    fn a_seed_with_real_disks_removes_its_directory() {
        let temporary = tempfile::tempdir().expect("a directory");
        let output = Command::new(env!("CARGO_BIN_EXE_simulation"))
            .args(["--seed", "1", "--seconds", "5", "--profile", "sled"])
            .env("TMPDIR", temporary.path())
            .output()
            .expect("the program runs");
        assert!(output.status.success(), "{}", out(&output));
        assert_eq!(temporary.path().read_dir().expect("the directory").count(), 0);
    }

    #[test]
    fn kept_schedules_fail_without_their_fixes_and_pass_with_them() {
        for kept in ringfence_simulation::regressions::all() {
            let path = kept.path.display();
            let seed = kept.mistake.map_or(kept.schedule.seed, |mistake| {
                let seed = (kept.schedule.seed..).take(40).find(|seed| kept.broken(*seed, true).is_some());
                seed.unwrap_or_else(|| panic!("{path} passes with {}", mistake.name()))
            });
            assert_eq!(kept.broken(seed, false), None, "{path}, with seed {seed}");
        }
    }
}

#[cfg(not(madsim))]
#[test]
fn a_build_without_madsim_says_how_to_run_the_simulation() {
    let output = simulation(&["--seed", "7"]);
    assert_eq!(output.status.code(), Some(2));
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(words.contains("scripts/simulate --seed 7"), "{words}");
}
