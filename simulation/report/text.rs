//! The human-readable report at the end of a run.

use std::{collections::BTreeMap, fmt::Display, io::Write};

use tabwriter::{Alignment, TabWriter};

use super::{
    api::Api,
    figures::{Figures, SEEDS_FOR_ALL_MARKS, Totals},
};

impl Totals {
    /// Formats the report in aligned columns. `all_marks` are the marks that the seeds must hit.
    #[must_use]
    pub fn text(&self, all_marks: &[&str]) -> String {
        format!("{}{}{}{}", self.heading(), self.body_text(), self.marks_text(all_marks), self.api_text())
    }

    /// Formats the report without its heading and the marks.
    #[must_use]
    pub fn body_text(&self) -> String {
        let mut text = self.failures_text();
        text.push_str(&section("Operations", &operations(&self.figures)));
        let mut faults = counts(self.figures.faults.iter());
        faults.push(vec!["without effect".to_owned(), self.figures.faults_without_effect.to_string()]);
        text.push_str(&section("Faults that had an effect", &faults));
        text.push_str(&section("What happened", &events(&self.figures)));
        let unknown = counts(self.unknown.iter());
        if !unknown.is_empty() {
            text.push_str(&section("Checkers that gave up on a part, in how many seeds", &unknown));
        }
        text
    }

    fn heading(&self) -> String {
        let passed = self.seeds - self.failed;
        let speed = if self.real_seconds > 0.0 { self.figures.simulated_seconds / self.real_seconds } else { 0.0 };
        let rows = vec![
            vec!["seeds".to_owned(), self.seeds.to_string()],
            vec!["passed".to_owned(), passed.to_string()],
            vec!["failed".to_owned(), self.failed.to_string()],
            vec!["simulated time".to_owned(), duration(self.figures.simulated_seconds)],
            vec!["real time".to_owned(), duration(self.real_seconds)],
            vec!["simulated seconds a second".to_owned(), format!("{speed:.1}")],
            vec!["operations".to_owned(), self.figures.all_operations().to_string()],
            vec!["faults with an effect".to_owned(), self.figures.all_faults().to_string()],
        ];
        section("Simulation", &rows)
    }

    fn failures_text(&self) -> String {
        let failures = self.failures();
        if failures.is_empty() {
            return String::new();
        }
        let mut text = "\nFailed\n".to_owned();
        for run in failures {
            if let Some(broken) = &run.broken {
                let what = broken.what.lines().next().unwrap_or_default();
                text.push_str(&format!("  seed {}: {}: {what}\n", run.seed, broken.checker));
            }
        }
        text
    }

    fn marks_text(&self, all_marks: &[&str]) -> String {
        let mut text = String::new();
        let row = |(mark, hits): (&String, &u64)| {
            vec![mark.clone(), hits.to_string(), self.seeds_with_mark.get(mark).unwrap_or(&0).to_string()]
        };
        let hit: Vec<_> = self.figures.marks.iter().filter(|(_, hits)| **hits > 0).map(row).collect();
        if !hit.is_empty() {
            text.push_str(&section("Marks that were hit: how often, and in how many seeds", &hit));
        }
        let missed = self.never_hit(all_marks);
        if !missed.is_empty() {
            text.push_str(&format!("\nMarks never hit (from {SEEDS_FOR_ALL_MARKS} seeds on, that is a failure)\n"));
            for mark in missed {
                text.push_str(&format!("  {mark}\n"));
            }
        }
        text
    }
}

impl Totals {
    /// Lists the unused parts of the public API, if the run tracks API use.
    fn api_text(&self) -> String {
        let used = &self.figures.used;
        if used.is_empty() {
            return String::new();
        }
        let mut text = "\nParts of the public API that no workload used\n".to_owned();
        let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (group, name) in Api::get().unused(used).into_iter().filter_map(|part| part.split_once('.')) {
            groups.entry(group).or_default().push(name);
        }
        for (group, names) in groups {
            text.push_str(&format!("  {group}: {}\n", names.join(", ")));
        }
        text
    }
}

fn operations(figures: &Figures) -> Vec<Vec<String>> {
    let row = |name: &str, cells: [&dyn Display; 4]| {
        let mut row = vec![name.to_owned()];
        row.extend(cells.iter().map(ToString::to_string));
        row
    };
    let mut rows = vec![row("", [&"all", &"done", &"refused", &"unknown"])];
    for (kind, ends) in &figures.operations {
        rows.push(row(kind, [&ends.all(), &ends.ok, &ends.refused, &ends.unknown]));
    }
    rows
}

/// Returns the plain counters, each with its name.
pub(super) fn singles(figures: &Figures) -> [(&'static str, u64); 12] {
    [
        ("elections", figures.elections),
        ("lives of servers", figures.lives),
        ("snapshots installed", figures.snapshots_installed),
        ("membership changes", figures.membership_changes),
        ("log entries", figures.log_entries),
        ("sessions opened", figures.sessions_opened),
        ("sessions expired", figures.sessions_expired),
        ("locks granted", figures.locks_granted),
        ("locks handed over", figures.locks_handed_over),
        ("watches", figures.watches),
        ("watch events", figures.watch_events),
        ("operations refused", figures.refusals.values().sum()),
    ]
}

fn events(figures: &Figures) -> Vec<Vec<String>> {
    singles(figures).iter().map(|(name, count)| vec![(*name).to_owned(), count.to_string()]).collect()
}

fn counts<'a>(all: impl Iterator<Item = (&'a String, &'a u64)>) -> Vec<Vec<String>> {
    all.map(|(name, count)| vec![name.clone(), count.to_string()]).collect()
}

/// Formats a titled table. The first column is left-aligned, and the numbers are right-aligned.
#[must_use]
pub fn section(title: &str, rows: &[Vec<String>]) -> String {
    let width = rows.iter().filter_map(|row| row.first()).map(|name| name.chars().count()).max().unwrap_or_default();
    let mut table = TabWriter::new(Vec::new()).alignment(Alignment::Right).padding(2);
    for row in rows {
        let mut cells = row.iter();
        let name = cells.next().map_or("", String::as_str);
        let rest: Vec<&str> = cells.map(String::as_str).collect();
        // Each right-aligned column must end with a tab. The first column is padded here, so that
        // it stays left-aligned. Writing to memory can't fail.
        let _ = writeln!(table, "  {name:width$}\t{}\t", rest.join("\t"));
    }
    let text = table.into_inner().ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
    let lines: String = text.lines().map(|line| format!("{}\n", line.trim_end())).collect();
    format!("\n{title}\n{lines}")
}

/// Formats a duration in seconds, minutes or hours.
#[must_use]
pub fn duration(seconds: f64) -> String {
    if seconds < 120.0 {
        format!("{seconds:.1} s")
    } else if seconds < 7200.0 {
        format!("{:.1} min", seconds / 60.0)
    } else {
        format!("{:.1} h", seconds / 3600.0)
    }
}
