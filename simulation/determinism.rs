//! Runs a seed in two processes, and compares their traces.

use std::{
    fs::File,
    io::{self, BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The first line in which two traces differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The line's number, from 1.
    pub line: u64,
    /// The first process's line, or `None` if its trace had ended.
    pub first: Option<String>,
    /// The second process's line.
    pub second: Option<String>,
}

/// Runs the same seed in two child processes, and compares their traces. Returns the number of
/// lines if the traces are equal, and otherwise the first difference.
pub fn compare(seed: u64, arguments: &[String]) -> io::Result<Result<u64, Difference>> {
    let name = format!("ringfence-simulation-{}-{seed}", std::process::id());
    let paths = ["first", "second"].map(|which| std::env::temp_dir().join(format!("{name}-{which}.trace")));
    let ran = both(seed, arguments, &paths).and_then(|()| first_difference(&paths[0], &paths[1]));
    for path in &paths {
        // A leftover file in the temporary directory does no harm.
        let _ = std::fs::remove_file(path);
    }
    ran
}

fn both(seed: u64, arguments: &[String], paths: &[PathBuf; 2]) -> io::Result<()> {
    let program = std::env::current_exe()?;
    let start = |path: &Path| {
        Command::new(&program)
            .args(["--seed", &seed.to_string(), "--trace-to"])
            .arg(path)
            .args(arguments)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
    };
    let mut processes = [start(&paths[0])?, start(&paths[1])?];
    // Ignore the exit codes: the traces of a failing seed are compared too.
    processes.iter_mut().try_for_each(|process| process.wait().map(drop))
}

fn first_difference(first: &Path, second: &Path) -> io::Result<Result<u64, Difference>> {
    let open = |path| File::open(path).map(|file| BufReader::new(file).lines());
    let (mut first, mut second) = (open(first)?, open(second)?);
    let mut line = 0;
    loop {
        let (one, other) = (first.next().transpose()?, second.next().transpose()?);
        if one != other {
            return Ok(Err(Difference { line: line + 1, first: one, second: other }));
        }
        if one.is_none() {
            return Ok(Ok(line));
        }
        line += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(first: &str, second: &str) -> Result<u64, Difference> {
        let place = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = place.path().join(name);
            std::fs::write(&path, text).expect("a file");
            path
        };
        first_difference(&write("first", first), &write("second", second)).expect("both are read")
    }

    #[test]
    fn the_first_line_that_differs_is_found() {
        assert_eq!(compared("a\nb\n", "a\nb\n"), Ok(2));
        let words = |word: &str| Some(word.to_owned());
        let second_line = Difference { line: 2, first: words("b"), second: words("c") };
        assert_eq!(compared("a\nb\nd\n", "a\nc\nd\n"), Err(second_line));
        assert_eq!(compared("a\n", "a\nb\n"), Err(Difference { line: 2, first: None, second: words("b") }));
    }
}
