//! Starts and kills `ringfenced`.

use std::{
    env,
    fs::{self, File},
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

const READY: &str = "ringfenced is ready on ";
const OPTIONS: [&str; 4] = ["--dev", "--stop-with-stdin", "--founding-wait-ms=0", "--disk-reserve-bytes=1048576"];

/// A running server. Dropping this value kills the server. The server also stops when the test's
/// process ends, because the server's standard input is then closed.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts the server, waits until it is ready, and returns it with its address.
    pub async fn start(directory: &Path, listen: &str) -> (Self, String) {
        let program = program();
        let log = directory.join("server.log");
        // The developer's own settings must not reach the server.
        let variables = env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"RINGFENCE_"));
        let mut command = Command::new(&program);
        command.args(OPTIONS).args(["--client-listen", listen, "--data-dir"]).arg(directory.join("data"));
        command.env_clear().envs(variables).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(File::create(&log).expect("the server's log can be made"));
        let mut process = Self(command.spawn().unwrap_or_else(|error| {
            panic!("{program:?} can't be run: {error}. Put ringfenced on PATH, or set RINGFENCED to its path")
        }));
        let output = BufReader::new(process.0.stdout.take().expect("the output is piped"));
        let address = tokio::task::spawn_blocking(move || {
            let mut lines = output.lines().map_while(Result::ok);
            lines.find_map(|line| Some(line.strip_prefix(READY)?.split(' ').next()?.to_owned()))
        });
        let Ok(Some(address)) = address.await else {
            let log = fs::read_to_string(log).unwrap_or_default();
            panic!("{program:?} didn't start. It said:\n{log}")
        };
        (process, address)
    }
}

/// Finds `ringfenced`: at the path in the variable `RINGFENCED`, in Cargo's target directory (one
/// level above the test's binary), or on `PATH`.
fn program() -> PathBuf {
    let named = env::var_os("RINGFENCED").filter(|path| !path.is_empty()).map(PathBuf::from);
    let built = || Some(env::current_exe().ok()?.parent()?.with_file_name("ringfenced")).filter(|path| path.is_file());
    named.or_else(built).unwrap_or_else(|| "ringfenced".into())
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
