//! The destination of a backup: a file, or a stream such as standard output, a pipe or a device. A
//! file gets its final name only once the backup is complete.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::output::exit;
use crate::output::failure::Failure;

/// Maximum number of symbolic links to follow, the same as the kernel's.
const LINKS_MAX: usize = 40;
/// The hint to print if the temporary file can't be created or renamed.
const BESIDE: &str = "a backup is written to a temporary file in the same directory, and then renamed: choose another directory, or redirect it with \
                      `ringfence backup - > FILE`";

/// The destination of a backup.
pub enum Target {
    /// A file, with symbolic links resolved. The file may already exist.
    File(PathBuf),
    /// A pipe or device, which can't be read back.
    Stream(File),
    /// This process's standard output. Nothing else may be printed there.
    Output(File),
}

impl Target {
    /// Resolves a name to a destination, without writing anything.
    pub fn of(name: &Path, force: bool) -> Result<Self, Failure> {
        let failed = |error: &io::Error| Failure::io(&name.display().to_string(), error);
        if name == Path::new("-") {
            return output();
        }
        let mut path = name.to_owned();
        for _ in 0..LINKS_MAX {
            let kind = match fs::symlink_metadata(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::File(path)),
                found => found.map_err(|error| failed(&error))?.file_type(),
            };
            if let Some(descriptor) = descriptor(&path) {
                // The path names a descriptor that the shell has opened, such as `>(gzip >x)` or
                // /dev/stdout. So write the backup as a stream.
                return if descriptor == "1" { output() } else { stream(&path) };
            } else if kind.is_symlink() {
                let next = fs::read_link(&path).map_err(|error| failed(&error))?;
                path = path.parent().unwrap_or(Path::new("")).join(next);
            } else if kind.is_dir() {
                let message = format!("{} is a directory", name.display());
                return Err(Failure::new(exit::USAGE, "USAGE", message).next("name a file in it"));
            } else if kind.is_file() || (kind.is_block_device() && !force) {
                return Ok(Self::File(path));
            } else {
                return stream(&path);
            }
        }
        Err(Failure::new(exit::IO, "IO", format!("{}: too many links", name.display())))
    }
}

/// Returns the descriptor number if the path names one of this process's file descriptors.
fn descriptor(path: &Path) -> Option<&str> {
    let number =
        path.file_name().and_then(OsStr::to_str).filter(|name| name.bytes().all(|byte| byte.is_ascii_digit()))?;
    let own = fs::canonicalize("/proc/self/fd").or_else(|_| fs::canonicalize("/dev/fd")).ok()?;
    (fs::canonicalize(path.parent()?).ok()? == own).then_some(number)
}

fn output() -> Result<Target, Failure> {
    refuse_terminal(&io::stdout())?;
    let output = io::stdout().as_fd().try_clone_to_owned();
    output.map(|output| Target::Output(output.into())).map_err(|error| Failure::output(&error))
}

/// Opens a pipe or device. For a named pipe, this blocks until the pipe has a reader.
fn stream(path: &Path) -> Result<Target, Failure> {
    let opened = File::options().append(true).open(path);
    let opened = opened.map_err(|error| Failure::io(&path.display().to_string(), &error))?;
    refuse_terminal(&opened)?;
    Ok(Target::Stream(opened))
}

fn refuse_terminal(out: &impl IsTerminal) -> Result<(), Failure> {
    if !out.is_terminal() {
        return Ok(());
    }
    let next = "name a file, or pipe it: `ringfence backup - | ssh host 'cat > ringfence.backup'`";
    Err(Failure::usage("a backup is binary, and would go to a terminal").next(next))
}

/// Refuses to overwrite an existing file unless `force` is set.
pub fn may_replace(file: &Path, force: bool) -> Result<(), Failure> {
    match fs::symlink_metadata(file) {
        Ok(_) if force => Ok(()),
        Ok(_) => Err(Failure::new(exit::USAGE, "FILE_EXISTS", format!("{} already exists", file.display()))
            .next("name another file, or replace this one with --force")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Failure::io(&file.display().to_string(), &error)),
    }
}

/// A backup holds every value, and the hashes of all passwords.
const PRIVATE: u32 = 0o600;
const OTHER_USERS: u32 = 0o007;

/// An incomplete backup file. Dropping this value removes the file, unless `finish` has renamed it.
pub struct Partial {
    pub path: PathBuf,
    pub file: File,
    finished: bool,
}

impl Partial {
    pub fn create(whole: &Path) -> Result<Self, Failure> {
        let mut path = OsString::from(whole);
        path.push(".partial");
        let path = PathBuf::from(path);
        let failed = |error: &io::Error| Failure::io(&path.display().to_string(), error).next(BESIDE);
        // Reuse a file that an interrupted backup left behind. Lock the file before truncating it,
        // because another process may still be writing to the file.
        let file = File::options().create(true).truncate(false).write(true).mode(PRIVATE).open(&path);
        let file = file.map_err(|error| failed(&error))?;
        if file.try_lock().is_err() {
            let message = format!("{} is being written by another process", path.display());
            return Err(Failure::new(exit::IO, "IO", message).next("wait for it, or name another file"));
        }
        file.set_len(0).map_err(|error| failed(&error))?;
        // A leftover file has its old mode. A file system without permissions may refuse this.
        let _ = file.set_permissions(fs::Permissions::from_mode(PRIVATE));
        Ok(Self { path, file, finished: false })
    }

    /// Renames the file to its final name, durably. The new file keeps the permissions that the
    /// owner and the group had on the file that it replaces.
    pub fn finish(mut self, whole: &Path) -> Result<(), Failure> {
        let failed = |error: io::Error| Failure::io(&whole.display().to_string(), &error);
        if let Ok(replaced) = fs::metadata(whole) {
            let mode = replaced.permissions().mode() & !OTHER_USERS;
            fs::set_permissions(&self.path, fs::Permissions::from_mode(mode)).map_err(failed)?;
        }
        fs::rename(&self.path, whole).map_err(|error| failed(error).next(BESIDE))?;
        self.finished = true;
        sync_names(whole).map_err(failed)
    }

    pub fn failure(&self, error: &io::Error) -> Failure {
        Failure::io(&self.path.display().to_string(), error)
    }
}

/// Syncs all directories above a file, so that the file's path survives a power cut. Any of the
/// directories may have just been created.
fn sync_names(file: &Path) -> io::Result<()> {
    let names = [std::path::absolute(file)?, fs::canonicalize(file)?];
    for directory in names.iter().flat_map(|name| name.ancestors().skip(1)) {
        match File::open(directory).and_then(|directory| directory.sync_all()) {
            // Ignore directories that this user may not open, or that don't support syncing.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::InvalidInput
                ) => {}
            Err(error) if error.raw_os_error() == Some(nix::libc::ENOTSUP) => {}
            synced => synced?,
        }
    }
    Ok(())
}

impl Drop for Partial {
    fn drop(&mut self) {
        if !self.finished {
            // Ignore errors: the next backup to the same file overwrites the leftover temporary
            // file.
            let _ = fs::remove_file(&self.path);
        }
    }
}
