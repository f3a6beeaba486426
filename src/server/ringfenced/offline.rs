//! Runs the commands that need no server: `restore`, `readdress` and `check`.

use std::{
    ffi::OsString,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use clap::ArgMatches;
use ringfence_consensus::Member;
use ringfence_input::typed;
use ringfence_raft::{
    check::{self, Report},
    disk,
    restore::{self, Founding, Restored},
};
use ringfence_server::config::offline::{self, load_restore};
use serde_json::{Value, json};

use crate::{
    exit::CANNOT_START,
    output::{say, wrong_configuration},
};

/// Runs `ringfenced restore`.
pub fn restore(matches: &ArgMatches) -> ExitCode {
    let settings = match load_restore(matches, typed::variable) {
        Ok(settings) => settings,
        Err(error) => return wrong_configuration(&error),
    };
    let (Some(file), Some(directory)) = (matches.get_one::<PathBuf>("file"), settings.data_dir()) else {
        return failed("the backup file or the data directory is missing");
    };
    let founding = Founding {
        cluster: settings.node.cluster,
        cluster_name: settings.cluster.clone(),
        founder: Member {
            id: settings.node.id,
            client_address: settings.node.client_address.clone(),
            peer_address: settings.node.peer_address.clone(),
            voter: true,
        },
        others: settings.members.iter().filter(|member| member.id != settings.node.id).cloned().collect(),
        revision_jump: matches.get_one("revision-jump").copied(),
        lock_wait: matches.get_one("lock-wait").copied(),
        skips_missing: matches.get_flag("skip-missing"),
    };
    report_damage_behind_panics();
    match restore::restore(file, directory, &founding).inspect(warn) {
        Ok(restored) if matches.get_flag("json") => say(&restored_object(&founding, &restored, directory).to_string()),
        Ok(restored) => {
            say(&restored_lines(&founding, &restored, directory));
            if directory.metadata().is_ok_and(|found| found.uid() == 0) {
                say(
                    "the directory belongs to root: chown -R it to the server's user, unless the server runs as root or systemd does that",
                );
            }
        }
        Err(error) => return failed(&error.to_string()),
    }
    ExitCode::SUCCESS
}

fn warn(Restored { backup, missing, .. }: &Restored) {
    if !missing.is_empty() {
        eprintln!("ringfenced: warning: writes are missing from the restored state, because {missing}");
    }
    // Only backups name the version that wrote them.
    if backup.stale && backup.version.is_empty() {
        eprintln!(
            "ringfenced: warning: the source may lack acknowledged writes: any after revision {} ({}) are missing. One \
             member's files end early if the member lagged, if they were copied while it ran, or if they are damaged",
            backup.revision,
            wall_time(backup.taken_wall_ms),
        );
    } else if backup.stale {
        eprintln!(
            "ringfenced: warning: the backup is stale: no leader confirmed it, so it may lack acknowledged writes"
        );
    }
}

/// Runs `ringfenced readdress`.
pub fn readdress(matches: &ArgMatches) -> ExitCode {
    let settings = match offline::load_readdress(matches, typed::variable) {
        Ok(settings) => settings,
        Err(error) => return wrong_configuration(&error),
    };
    let Some(directory) = settings.data_dir() else { return failed("the data directory is missing") };
    report_damage_behind_panics();
    let members = match ringfence_raft::readdress::readdress(directory, &settings.node, &settings.members) {
        Ok(members) => members,
        Err(error) => return failed(&error.to_string()),
    };
    for Member { id, client_address, peer_address, .. } in &members {
        let is_listed = settings.members.iter().any(|listed| listed.id == *id);
        let note = if is_listed { "" } else { " (unchanged: members doesn't list it)" };
        say(&format!("node {id}: clients at {client_address}, members at {peer_address}{note}"));
    }
    for listed in settings.members.iter().filter(|listed| members.iter().all(|member| member.id != listed.id)) {
        say(&format!("node {}: ignored, because this directory knows no such member", listed.id));
    }
    say("next: do the same on every other member, with the same list, and start them");
    ExitCode::SUCCESS
}

/// Installs a panic hook that lets a panic in sled count as damage.
fn report_damage_behind_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        disk::stay_if_recovering();
        before(panic);
    }));
}

fn restored_object(founding: &Founding, restored: &Restored, directory: &Path) -> Value {
    json!({
        "data_dir": directory.display().to_string(),
        "cluster": founding.cluster_name,
        "cluster_id": format!("{:016x}", founding.cluster),
        "node_id": founding.founder.id,
        "revision": restored.revision,
        "revision_jump": restored.revision - restored.backup.revision,
        "learners": founding.others.iter().map(|member| member.id).collect::<Vec<_>>(),
        "keys": restored.keys,
        "sessions": restored.sessions,
        "lock_wait_ms": restored.lock_wait.as_millis(),
        "backup_cluster": restored.backup.cluster_name,
        "backup_cluster_id": format!("{:016x}", restored.backup.cluster),
        "backup_revision": restored.backup.revision,
        "backup_taken_wall_ms": restored.backup.taken_wall_ms,
        "backup_stale": restored.backup.stale,
        "missing": Some(&restored.missing).filter(|missing| !missing.is_empty()).map(ToString::to_string),
        "users_without_password": restored.without_password,
    })
}

/// Whether the source was a snapshot taken by etcd itself. Such a snapshot has no Ringfence cluster
/// id.
fn is_from_etcd(restored: &Restored) -> bool {
    restored.backup.cluster == 0
}

fn restored_lines(founding: &Founding, restored: &Restored, directory: &Path) -> String {
    let Restored { backup, revision, keys, sessions, without_password, .. } = restored;
    let from = match is_from_etcd(restored) {
        true => format!("etcd, revision {}", backup.revision),
        false => {
            let taken = wall_time(backup.taken_wall_ms);
            // If the source is a data directory, the cluster's name is unknown, so print the
            // cluster's id instead.
            let cluster = match backup.cluster_name.as_str() {
                "" => format!("{:016x}", backup.cluster),
                name => format!("{name:?}"),
            };
            format!("cluster {cluster}, revision {}, taken {taken}", backup.revision)
        }
    };
    let next = if founding.others.is_empty() {
        "start this member. To add others with `ringfence cluster add` and `promote`, start all members with join = true, \
         this one included"
    } else {
        "start all members together, with the same cluster name and members. Leave the others' directories empty, or restore \
         this same backup there. They form one cluster, and become voters by themselves"
    };
    let mut lines = format!(
        "{directory} is the data directory of node {} of the new cluster {:?} ({:016x})\n\
         from {from}\n\
         revision {revision}, {} above the backup's: every token from now on is greater than that; {keys} keys, {sessions} sessions\n\
         once it serves, new locks and values wait for {lock_wait}, because locks that the backup lacks may still be held\n\
         next: {next}",
        founding.founder.id,
        founding.cluster_name,
        founding.cluster,
        revision - backup.revision,
        directory = directory.display(),
        lock_wait = humantime::format_duration(restored.lock_wait),
    );
    if !without_password.is_empty() {
        lines.push_str(&format!(
            "\n{} users need a new password, since etcd's hashes can't be used here: {}\n\
             set each on this member's machine: `ringfence --endpoints {} --credentials {}/.machine-token user password NAME`",
            without_password.len(),
            without_password.join(", "),
            founding.founder.client_address,
            directory.display(),
        ));
    }
    lines
}

/// Formats milliseconds since 1970 as an RFC 3339 time.
fn wall_time(ms: u64) -> String {
    let time = std::time::UNIX_EPOCH.checked_add(std::time::Duration::from_millis(ms));
    match time {
        // The formatter fails for times after the year 9999.
        Some(time) if ms < 253_402_300_800_000 => humantime::format_rfc3339_seconds(time).to_string(),
        _ => format!("{ms}ms"),
    }
}

/// Runs `ringfenced check`.
pub fn check(matches: &ArgMatches) -> ExitCode {
    let Some(directory) = matches.get_one::<PathBuf>("directory") else { return failed("no directory") };
    match matches.get_one::<PathBuf>(offline::COPIES) {
        Some(copies) => check_here(directory, copies, matches.get_flag("json")),
        None => check_in_child(directory),
    }
}

/// Runs the check in a child process. Some kinds of damage make sled panic, and the parent process
/// then reports the panic like any other damage.
fn check_in_child(directory: &Path) -> ExitCode {
    let copies = match tempfile::Builder::new().prefix("ringfenced-check-").tempdir() {
        Ok(copies) => copies,
        Err(error) => return failed(&format!("can't create a temporary directory for the copy of the log: {error}")),
    };
    let ended = std::env::current_exe().and_then(|program| {
        let arguments = std::env::args_os().skip(1);
        let copies = [OsString::from(format!("--{}", offline::COPIES)), copies.path().into()];
        Command::new(program).args(arguments).args(copies).status()
    });
    match ended.map(|status| status.code()) {
        Ok(Some(0)) => ExitCode::SUCCESS,
        Ok(Some(code)) if code == i32::from(CANNOT_START) => ExitCode::from(CANNOT_START),
        Ok(_) => failed(&format!(
            "{}: it can't be opened: the database's own checks fail\n  next: {}",
            directory.join("log").join("db").display(),
            check::REPLACE
        )),
        Err(error) => failed(&format!("the check can't be started: {error}")),
    }
}

fn check_here(directory: &Path, copies: &Path, json: bool) -> ExitCode {
    let report = match check::check(directory, copies) {
        Ok(report) => report,
        Err(error) => return failed(&error.to_string()),
    };
    if json {
        say(&report_object(directory, &report).to_string());
    } else {
        say(&report_lines(&report));
    }
    if report.damage.is_empty() {
        return ExitCode::SUCCESS;
    }
    for damage in &report.damage {
        eprintln!("ringfenced: {}: {}\n  next: {}", damage.file.display(), damage.what, damage.next);
    }
    ExitCode::from(CANNOT_START)
}

fn report_object(directory: &Path, report: &Report) -> Value {
    let snapshots: Vec<Value> = report
        .snapshots
        .iter()
        .map(|snapshot| {
            json!({
                "file": snapshot.name,
                "index": snapshot.index,
                "revision": snapshot.revision,
                "keys": snapshot.keys,
                "bytes": snapshot.bytes,
            })
        })
        .collect();
    let damage: Vec<Value> = report
        .damage
        .iter()
        .map(|damage| json!({"file": damage.file.display().to_string(), "what": damage.what, "next": damage.next}))
        .collect();
    json!({
        "data_dir": directory.display().to_string(),
        "sound": report.damage.is_empty(),
        "verdict": if report.refused { "refused" } else if report.quarantined { "quarantined" } else if report.unused { "empty" } else { "whole" },
        "unused": report.unused,
        "cluster_id": format!("{:016x}", report.cluster),
        "node_id": report.node,
        "term": report.term,
        "entries": report.entries,
        "last_index": report.last_index,
        "purged_index": report.purged_index,
        "copied_bytes": report.copied_bytes,
        "snapshots": snapshots,
        "damage": damage,
    })
}

fn report_lines(report: &Report) -> String {
    if report.unused {
        return "nothing is stored here yet: a server starts as on an empty directory".to_owned();
    }
    let verdict = match (report.damage.is_empty(), report.refused) {
        (true, _) => "all of it is sound",
        (false, true) => "damage was found, so a server refuses these files",
        (false, false) if report.quarantined => "it is quarantined, so a server starts but neither serves nor votes",
        (false, false) => "damage was found, but a server starts and has lost nothing",
    };
    let mut lines = if report.node == 0 {
        format!("{verdict}; the log doesn't say which member wrote it")
    } else {
        format!(
            "node {} of cluster {:016x}: {verdict}\n\
             log: {} entries up to {}, purged up to {}, vote in term {} (checked in a copy of {} bytes)",
            report.node,
            report.cluster,
            report.entries,
            report.last_index,
            report.purged_index,
            report.term,
            report.copied_bytes,
        )
    };
    for snapshot in &report.snapshots {
        lines.push_str(&format!(
            "\nsnapshot {}: up to entry {}, revision {}, {} keys, {} bytes",
            snapshot.name, snapshot.index, snapshot.revision, snapshot.keys, snapshot.bytes
        ));
    }
    lines
}

fn failed(message: &str) -> ExitCode {
    eprintln!("ringfenced: {}", ringfence_console::escape::lines(message));
    ExitCode::from(CANNOT_START)
}
