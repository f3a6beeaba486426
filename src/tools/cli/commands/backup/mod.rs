//! Commands that write and inspect backups.

mod target;

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

use ringfence_client::{Backup, BackupSummary, inspect_backup};
use ringfence_machine::page_cache;
use ringfence_proto::backup::Packed;
use tokio::sync::mpsc::{Receiver, channel};

use self::target::{Partial, Target, may_replace};
use crate::args::backup::{BackupArgs, BackupCommand};
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, escape, size, wall_time};

/// Minimum interval between updates of the progress line.
const PROGRESS_PERIOD: Duration = Duration::from_millis(200);
/// Maximum number of backup chunks queued for the writer thread. The queue is short, so that a slow
/// pipe also slows the download.
const PARTS_WAITING: usize = 2;

/// Runs a `backup` command.
pub async fn run(context: &Context, args: BackupArgs) -> Done {
    match (args.command, args.file) {
        (Some(BackupCommand::Inspect { file }), None) => {
            let summary = inspect(&file)?;
            context.output.either(|| object(&file, &summary), || lines(&file, &summary))?;
        }
        (None, Some(file)) => write(context, &file, args.force, args.stale).await?,
        _ => return Err(Failure::usage("name one file to write, or one to inspect")),
    }
    Ok(exit::DONE)
}

/// Writes a backup and prints its summary.
async fn write(context: &Context, name: &Path, force: bool, stale: bool) -> Result<(), Failure> {
    let summary = match Target::of(name, force)? {
        Target::File(file) => write_file(context, &file, force, stale).await?,
        Target::Stream(out) => pass(context, begin(context, stale).await?, out, name).await?,
        Target::Output(out) => {
            let summary = pass(context, begin(context, stale).await?, out, name).await?;
            // Standard output carries the backup itself, so the summary goes to standard error.
            if context.output.is_json() {
                let _ = writeln!(io::stderr(), "{}", object(name, &summary).to_line());
            } else {
                context.output.progress(&lines(name, &summary));
            }
            return Ok(());
        }
    };
    context.output.either(|| object(name, &summary), || lines(name, &summary))
}

/// Asks a member for a backup.
async fn begin(context: &Context, stale: bool) -> Result<Backup, Failure> {
    let cluster = context.client.cluster();
    Ok(if stale { cluster.stale_backup().await? } else { cluster.backup().await? })
}

/// Writes a backup to a file, which gets its final name only once the backup is complete, verified
/// and synced.
async fn write_file(context: &Context, file: &Path, force: bool, stale: bool) -> Result<BackupSummary, Failure> {
    may_replace(file, force)?;
    let backup = begin(context, stale).await?;
    let partial = Partial::create(file)?;
    let revision = backup.revision;
    let out = partial.file.try_clone().map_err(|error| partial.failure(&error))?;
    pass(context, backup, out, &partial.path).await?;
    let summary = inspect(&partial.path)?;
    if summary.revision != revision {
        return Err(damaged(&partial.path, "its revision differs from the one that the member announced"));
    }
    may_replace(file, force)?;
    partial.finish(file)?;
    Ok(summary)
}

/// Streams a backup to `out`, and syncs it unless it is a pipe. The chunks are verified while they
/// are written, because a pipe can't be read back.
async fn pass(context: &Context, mut backup: Backup, out: File, name: &Path) -> Result<BackupSummary, Failure> {
    let (parts, taken) = channel(PARTS_WAITING);
    // Write on another thread, so that a full pipe doesn't block the connection.
    let written = tokio::task::spawn_blocking(move || {
        let summary = inspect_backup(TeeReader { taken, part: Vec::new(), at: 0, out: &out })?;
        page_cache::sync(&out).map(|()| summary)
    });
    let (mut bytes, mut shown) = (0_u64, Instant::now());
    while let Some(part) = backup.next().await? {
        bytes += part.len() as u64;
        if parts.send(part.to_vec()).await.is_err() {
            // The writer thread has stopped. The reason is in the thread's result, which is awaited
            // below.
            break;
        }
        if shown.elapsed() >= PROGRESS_PERIOD {
            shown = Instant::now();
            let so_far = format!("{}, {} records; {} keys to save", size(bytes), backup.records, backup.keys);
            context.output.progress_line(&so_far);
        }
    }
    context.output.progress_line("");
    drop(parts);
    let summary = written.await.unwrap_or_else(|error| Err(io::Error::other(error)));
    summary.map_err(|error| unreadable(name, &error))
}

/// A reader that yields the backup's chunks, and copies each chunk to `out` first.
struct TeeReader<'a> {
    taken: Receiver<Vec<u8>>,
    part: Vec<u8>,
    at: usize,
    out: &'a File,
}

impl Read for TeeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at == self.part.len() {
            let Some(part) = self.taken.blocking_recv() else { return Ok(0) };
            self.out.write_all(&part)?;
            (self.part, self.at) = (part, 0);
        }
        let read = self.part.get(self.at..).unwrap_or_default().read(buffer)?;
        self.at += read;
        Ok(read)
    }
}

/// Verifies and summarizes the backup in a file, a pipe or standard input (`-`).
fn inspect(file: &Path) -> Result<BackupSummary, Failure> {
    let read = || {
        let input =
            if file == Path::new("-") { io::stdin().as_fd().try_clone_to_owned()?.into() } else { File::open(file)? };
        page_cache::reload(&input)?;
        inspect_backup(io::BufReader::new(input))
    };
    read().map_err(|error| unreadable(file, &error))
}

/// The failure for a backup file that can't be read.
pub fn unreadable(file: &Path, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => damaged(file, &error.to_string()),
        io::ErrorKind::Unsupported => {
            let failure = Failure::no("BACKUP_FORMAT", format!("{}: {error}", file.display()));
            match Packed::of(error) {
                Some(packed) => failure.next(packed.advice()),
                None => failure.next("use the programs of the version that wrote it, or a newer one"),
            }
        }
        _ => Failure::io(&file.display().to_string(), error),
    }
}

fn damaged(file: &Path, what: &str) -> Failure {
    Failure::no("BACKUP_DAMAGED", format!("{} is not a complete backup: {what}", file.display()))
        .next("nothing can be restored from it: take another copy, or an earlier backup")
}

fn object(file: &Path, summary: &BackupSummary) -> Object {
    Object::new()
        .field("file", file.display().to_string())
        .field("format", summary.format)
        .field("cluster_id", format!("{:016x}", summary.cluster_id))
        .field("cluster", summary.cluster.as_str())
        .field("revision", summary.revision)
        .field("taken_wall_ms", summary.taken_wall_ms)
        .field("node", summary.node)
        .field("version", summary.version.as_str())
        .field("keys", summary.keys)
        .field("sessions", summary.sessions)
        .field("locks", summary.locks)
        .field("claims", summary.claims)
        .field("newer_format", summary.newer_format)
        .field("stale", summary.stale)
        .field("bytes", summary.bytes)
        .field("checksum", checksum(summary))
}

fn lines(file: &Path, summary: &BackupSummary) -> String {
    let path = escape(file.display().to_string().as_bytes());
    let cluster = escape(summary.cluster.as_bytes());
    let (newer, claims) = match summary.newer_format {
        true => (" (newer than this program, which verified its checksums but not its records)", String::new()),
        false => ("", format!(" with {} claims", summary.claims)),
    };
    let stale =
        if summary.stale { "\nstale: no leader confirmed this state, so it may lack acknowledged writes" } else { "" };
    format!(
        "{path}: whole, format {}{newer}\n\
         cluster {cluster} ({:016x}), revision {}, taken {} on node {} (version {})\n\
         {} keys, {} sessions, {} locks{claims}; {} bytes, checksum {}{stale}",
        summary.format,
        summary.cluster_id,
        summary.revision,
        wall_time(summary.taken_wall_ms),
        summary.node,
        escape(summary.version.as_bytes()),
        summary.keys,
        summary.sessions,
        summary.locks,
        summary.bytes,
        checksum(summary),
    )
}

fn checksum(summary: &BackupSummary) -> String {
    format!("crc32:{:08x}", summary.checksum)
}
