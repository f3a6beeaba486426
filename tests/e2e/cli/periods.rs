//! `ringfence once --per`: a recurring job runs once in each period, and other runs stay for ever.

use std::{
    fs,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use futures::future::{join_all, try_join_all};
use ringfence_client::{Error, Period};
use ringfence_cluster::Cluster;
use ringfence_harness::{
    TestCluster, binaries,
    cli::Cli,
    raw::text,
    wait::{poll, within},
};
use tempfile::TempDir;

use crate::common::{path, words};

const HOUR: i64 = 60;
const DAY_MS: u64 = 24 * 3_600_000;

/// Three machines whose wall clocks the test sets through their time zone.
struct Fleet {
    place: TempDir,
    /// The test's start, in whole minutes since 1970.
    began: i64,
}

impl Fleet {
    fn new() -> Self {
        let began = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_secs() / 60).unwrap();
        Self { place: tempfile::tempdir().unwrap(), began }
    }

    fn zone(&self) -> PathBuf {
        self.place.path().join("zone")
    }

    /// Sets the clocks to half past this hour of the test's day. They jump by `jump` minutes,
    /// `after` minutes from now; a negative time is in the past.
    fn set_clocks(&self, hour: i64, after: i64, jump: i64) {
        let present = hour * HOUR + 30 - self.began % (24 * HOUR);
        let offsets = if after > 0 { [present, present + jump] } else { [present - jump, present] };
        let seconds = |minutes: i64| i32::try_from(minutes * 60).unwrap().to_be_bytes();
        // RFC 8536, version 1: one change between two kinds of local time, with one abbreviation.
        let mut file = [&b"TZif"[..], &[0; 16]].concat();
        file.extend([0_u32, 0, 0, 1, 2, 4].into_iter().flat_map(u32::to_be_bytes));
        file.extend(seconds(self.began + after));
        file.push(1);
        for offset in offsets {
            file.extend(seconds(offset));
            file.extend([0, 0]);
        }
        file.extend(b"ABC\0");
        fs::write(self.zone(), file).unwrap();
    }

    /// Lets all machines call at once, and returns the runs that took place. With `date`, one
    /// machine still names the run in a shell.
    async fn call(&self, cli: &Cli, job: &str, date: Option<&str>) -> Vec<String> {
        let line = format!("once {job} -- printenv RINGFENCE_LOCK");
        let mut machines = [(); 3].map(|()| cli.command(&words(&line)));
        if let Some(date) = date {
            let script = format!("\"$0\" once {}/$(date {date}) -- printenv RINGFENCE_LOCK", words(job)[0]);
            machines[0] = cli.program("sh", &["-c", &script, path(binaries::cli())]);
        }
        let calls = machines.iter_mut().map(|machine| machine.env("TZ", self.zone()).output());
        let outputs = within("the calls", try_join_all(calls)).await.unwrap();
        assert!(outputs.iter().all(|output| output.status.success()), "{outputs:?}");
        outputs.iter().map(|output| text(&output.stdout).trim().to_owned()).filter(|run| !run.is_empty()).collect()
    }
}

/// The time for which the cluster remembers a run, or `None` for ever.
async fn kept_for_ms(cli: &Cli, options: &str) -> Option<u64> {
    let run = cli.text(&words(&format!("once {options} -- printenv RINGFENCE_LOCK"))).await;
    let mark = cli.object(&["kv", "get", &format!("{}~once", run.trim())]).await;
    cli.object(&["session", "show", mark["session"].as_str()?]).await["ttl_ms"].as_u64()
}

#[tokio::test]
async fn a_daily_job_runs_once_on_each_side_of_midnight_and_not_again_after_a_restore() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let fleet = Fleet::new();
    let mut runs = Vec::new();
    for (hour, date, expected) in [(0, None, 1), (23, Some("+%F"), 0), (24, Some("+%F"), 1), (24, None, 0)] {
        fleet.set_clocks(hour, 1, 0);
        let ran = fleet.call(&cli, "backup --per day", date).await;
        assert_eq!(ran.len(), expected, "at {hour}:30: {ran:?}");
        runs.extend(ran);
    }
    assert!(runs[0] < runs[1], "{runs:?}");

    let backup = fleet.place.path().join("backup");
    cli.text(&["backup", path(&backup)]).await;
    let restored = TestCluster::prepare(Cluster::builder().name("restored").nodes(1));
    restored.restore(1, &backup).await;
    restored.revive(1).await;
    assert_eq!(fleet.call(&Cli::of(&restored), "backup --per day", Some("+%F")).await, [""; 0]);
}

#[tokio::test]
async fn a_change_of_the_clocks_repeats_no_day_and_skips_no_hour() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let fleet = Fleet::new();
    for (season, hours, jump) in [("spring", [1, 3], HOUR), ("autumn", [2, 2], -HOUR)] {
        let mut days = Vec::new();
        let mut runs = Vec::new();
        for (hour, after) in hours.into_iter().zip([30, -30]) {
            fleet.set_clocks(hour, after, jump);
            days.extend(fleet.call(&cli, &format!("{season} --per day"), Some("+%F")).await);
            let date = if jump < 0 && after < 0 { "+%FT%H%z" } else { "+%FT%H" };
            runs.extend(fleet.call(&cli, &format!("{season} --per hour"), Some(date)).await);
        }
        assert_eq!((days.len(), runs.len()), (1, 2), "{season}: {days:?} {runs:?}");
    }
}

#[tokio::test]
async fn the_manuals_lines_need_no_shell_and_name_their_zone() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let page = |name| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name)).unwrap();
    let [commands, kubernetes] = ["cli.md", "kubernetes.md"].map(page);
    let crontab = commands.lines().find_map(|line| line.strip_prefix("0 2 * * *  ringfence ")).unwrap();
    let cron_job = kubernetes.lines().find_map(|line| line.trim().strip_prefix("command: [ringfence, ")).unwrap();
    for line in [words(crontab), cron_job.split(", ").collect()] {
        let line = [line.split(|word| *word == "--").next().unwrap(), &["--", "echo", "ran"]].concat();
        // A zone in which it is about noon stands in for the example's, so that no day ends.
        let zone = format!("Etc/GMT{:+}", Fleet::new().began / HOUR % 24 - 12);
        let line: Vec<_> = line.into_iter().map(|word| if word == "Europe/Berlin" { &zone } else { word }).collect();
        let call = async || cli.command(&line).env("TZ", &zone).output().await.unwrap();
        assert_eq!(text(&call().await.stdout), "ran\n", "{line:?}");
        let again = call().await;
        let said = text(&again.stderr);
        assert!(again.status.success() && again.stdout.is_empty(), "{again:?}");
        assert!(said.contains(&format!("`{}/20", line[1])) && said.contains("time zone Etc/GMT"), "{said}");
    }
}

#[tokio::test]
async fn a_name_that_no_shell_has_expanded_is_refused_and_so_is_an_unknown_zone() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    for name in ["b/$(date +%F)", "b/`date +%F`", "b/${DAY}", "b/$DAY", "b-$DAY", "$JOB", "b/"] {
        let refused = cli.fails(2, &["once", name, "--", "true"]).await;
        assert!(refused["message"].to_string().contains("--per"), "{refused}");
    }
    for name in ["Outer$Inner", "price/$5", "cost$"] {
        cli.text(&["once", name, "--", "true"]).await;
    }
    let refused = cli.fails(2, &words("once b --per day --zone Europe/Berln -- true")).await;
    assert!(refused["message"].to_string().contains("Europe/Berln"), "{refused}");
    cli.fails(2, &words("once b --zone UTC -- true")).await;
    let misspelt = cli.command(&words("once b --per day -- true")).env("TZ", "Europe/Berln").output().await.unwrap();
    assert_eq!(misspelt.status.code(), Some(2), "{misspelt:?}");
}

#[tokio::test]
async fn a_run_stays_for_ever_unless_it_has_a_period_or_a_time() {
    let (cluster, cli) = Cli::with_cluster(1).await;
    let client = cluster.client().await;
    let kv = client.kv();
    try_join_all((0..1001).map(|tenant| kv.put(format!("migrate/20270109/{tenant}~once"), "done"))).await.unwrap();
    assert_eq!(kept_for_ms(&cli, "migrate/20270109/acme").await, None);
    for (period, days) in [("minute", 7), ("hour", 7), ("day", 7), ("week", 21), ("month", 93)] {
        assert_eq!(kept_for_ms(&cli, &format!("{period} --per {period}")).await, Some(days * DAY_MS), "{period}");
    }
    assert_eq!(kept_for_ms(&cli, "short --per minute --keep 1h").await, Some(3_600_000));

    let once = client.once("library").per(Period::Month, Some("UTC")).unwrap();
    let run = once.run(async |lock| Ok::<_, Error>(text(&lock.claim().name))).await.unwrap().unwrap();
    assert!(run.starts_with("library/20") && run.len() == "library/2027-01".len(), "{run}");
    assert!(kv.get(format!("{run}~once")).await.unwrap().unwrap().session.is_some());
}

#[tokio::test]
async fn a_frequent_jobs_records_leave_nothing_behind_when_their_time_is_over() {
    let (_cluster, cli) = Cli::with_cluster(1).await;
    let call = async |minute: u32| {
        let mut call = cli.command(&words("once tick --per minute --keep 5s -- echo ran"));
        // Each zone is two minutes behind the last.
        text(&call.env("TZ", format!("ABC+0:{:02}", 2 * minute)).output().await.unwrap().stdout)
    };
    assert_eq!(join_all((0..4).map(call)).await, ["ran\n"; 4]);
    let left = async || [cli.objects(&["kv", "list"]).await, cli.objects(&["session", "list"]).await].concat();
    poll("the records to expire", left, Vec::is_empty).await;
}
