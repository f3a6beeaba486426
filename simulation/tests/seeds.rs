//! Tests of the `simulation` program: seeds pass, don't depend on earlier seeds, saved schedules
//! pass, and a build without madsim explains how to run the simulation.

use std::{
    net::Shutdown,
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Command, Output},
};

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

#[test]
fn the_program_ends_quietly_when_nobody_reads_its_output() {
    // A shutdown also holds while another test's child has a copy of the reading end.
    let (_reader, writer) = UnixStream::pair().expect("two sockets");
    writer.shutdown(Shutdown::Write).expect("a closed output");
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulation"));
    let ended = command.arg("--list").stdout(OwnedFd::from(writer)).output().expect("the program runs");
    assert_eq!((ended.status.code(), &*String::from_utf8_lossy(&ended.stderr)), (Some(141), ""));
}

#[cfg(madsim)]
mod simulated {
    use ringfence_simulation::{
        report::html::seed_page,
        run::{Options, run},
        schedule::{Profile, Schedule},
    };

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
    fn a_short_run_fits_a_screen_covers_partitions_and_ends_with_its_verdict() {
        // A calm seed adds nothing to the work under partitions.
        let is_calm = |seed: &u64| {
            Profile::of_seed(*seed) == Profile::Calm && !Schedule::of_seed(*seed, None, None).has_long_ending()
        };
        let calm = (1..).find(is_calm).expect("a calm seed");
        let text = out(&simulation(&["--seeds", "1", "--from", &calm.to_string()]));
        assert!(text.lines().count() <= 24 && text.lines().all(|line| line.len() <= 100), "{text}");
        assert!(text.lines().last().is_some_and(|line| line.starts_with("PASSED")), "{text}");
        let work = text.lines().find(|line| line.starts_with("Under partitions")).expect("the work");
        assert_eq!(work.split(' ').filter(|word| matches!(word.parse(), Ok(1_u64..))).count(), 3, "{text}");
    }

    #[test]
    fn a_trace_can_leave_out_openraft() {
        let [all, own] = [&["--trace"][..], &["--trace", "ringfence"]].map(|trace| {
            let mut file = tempfile::NamedTempFile::new().expect("a file");
            std::io::Write::write_all(&mut file, b"small 1\nseconds 1\nseed 1\nlasting none").expect("a schedule");
            simulation(&[trace, &["--schedule", &file.path().to_string_lossy()]].concat())
        });
        let has = |output: &Output, text| String::from_utf8_lossy(&output.stderr).contains(text);
        assert!(has(&all, "DEBUG openraft") && !has(&own, "DEBUG openraft") && has(&own, "INFO  ringfence"));
        assert_eq!(out(&all).lines().next(), out(&own).lines().next(), "the hash covers all lines");
    }

    #[test]
    fn lasting_faults_that_are_written_out_replay_exactly() {
        let replay =
            |text: &str| run(0, &Options { schedule: Some(text.parse().expect("a schedule")), ..Options::default() });
        let drawn = replay("seed 1\nseconds 1\nclients 2\nservers 5");
        assert!(!drawn.ending.faults.is_empty());
        let whole = Schedule { ending: Some(drawn.ending), ..drawn.schedule };
        assert_eq!(replay(&format!("{whole:#}")).trace, drawn.trace);

        let given = replay("seed 1\nsmall 1\nseconds 1\nlasting repaired servers=1,3\nlasting pause whom=2");
        assert!(given.history.faults.iter().any(|fault| fault.what == "Server 2 stays paused" && fault.effective));
    }

    #[test]
    fn a_fault_strikes_at_its_mark_and_replays_exactly() {
        let text = "small 1\nseconds 3\nsnapshot_entries 10\nlasting none\n\
                    1 on mark:snapshot-was-built 2 after 0 pause whom=there ms=50";
        let replay = || run(0, &Options { schedule: Some(text.parse().expect("a schedule")), ..Options::default() });
        let first = replay();
        assert!(first.history.faults.iter().any(|fault| fault.kind == "pause" && fault.effective));
        assert_eq!(first.trace, replay().trace);
    }

    #[test]
    fn the_page_of_a_pattern_has_operations_and_names_the_owners() {
        let schedule = "profile shards\nseed 1\nclients 2\nseconds 1\nlasting none".parse().expect("a schedule");
        let outcome = run(1, &Options { schedule: Some(schedule), ..Options::default() });
        let figures = outcome.figures().figures;
        assert!(figures.operations["work on a share"].ok > 0);
        let page = seed_page(&outcome.history, 1, &outcome.verdict, &figures, "");
        assert!(page.contains("client 1 owns") && page.contains("client 2 owns"));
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
    fn kept_schedules_reach_their_bugs_and_pass() {
        for kept in ringfence_simulation::regressions::all() {
            assert_eq!(kept.check(), Ok(()), "{}", kept.path.display());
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
