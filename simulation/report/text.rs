//! The human-readable report at the end of a run.

use std::{collections::BTreeMap, fmt::Display, io::Write};

use tabwriter::{Alignment, TabWriter};

use super::{
    api::Api,
    figures::{Figures, SEEDS_FOR_ALL_MARKS, Totals},
    words,
};

impl Totals {
    /// Formats the report in aligned columns. `all_marks` are the marks that the seeds must hit.
    #[must_use]
    pub fn text(&self, all_marks: &[&str]) -> String {
        let judged = section("Cases that the checkers judged", &rows(&self.judged));
        format!("{}{}{judged}{}{}", self.heading(), self.body_text(), self.marks_text(all_marks), self.api_text())
    }

    /// Formats the last line of a report.
    #[must_use]
    pub fn verdict(&self, all_marks: &[&str]) -> String {
        let objections = self.objections(all_marks);
        if !objections.is_empty() {
            return format!("FAILED: {}.", objections.join("; "));
        }
        let plural = if self.seeds == 1 { "" } else { "s" };
        let scenario = if self.scenario.is_some() { " and the scenario" } else { "" };
        let real = duration(self.real_seconds);
        format!("PASSED: the checkers found no broken guarantee in {} seed{plural}{scenario} ({real}).", self.seeds)
    }

    /// Formats the report without its heading and the marks.
    #[must_use]
    pub fn body_text(&self) -> String {
        let (figures, mut text) = (&self.figures, self.failures_text());
        text += &section("Operations", &operations(figures));
        let mut faults = rows(&figures.faults);
        faults.extend(rows([("without effect", figures.faults_without_effect)]));
        for line in section("Faults that had an effect", &faults).lines() {
            text += &match line.split_whitespace().next().and_then(words::fault) {
                Some(about) => format!("{line}  {about}\n"),
                None => format!("{line}\n"),
            };
        }
        text += &section("What happened", &rows(singles(figures)));
        text + &section("Checkers that gave up on a part, in how many seeds", &rows(&self.unknown))
    }

    fn heading(&self) -> String {
        let seeds = rows([("seeds", self.seeds), ("passed", self.seeds - self.failed), ("failed", self.failed)]);
        section("Simulation", &[seeds, rows(self.overview())].concat())
    }

    /// Returns the times and the amount of work, each with its name.
    pub(super) fn overview(&self) -> [(&'static str, String); 5] {
        let speed = if self.real_seconds > 0.0 { self.figures.simulated_seconds / self.real_seconds } else { 0.0 };
        [
            ("simulated time", duration(self.figures.simulated_seconds)),
            ("real time", duration(self.real_seconds)),
            ("simulated seconds a second", format!("{speed:.1}")),
            ("operations", self.figures.all_operations().to_string()),
            ("faults with an effect", self.figures.all_faults().to_string()),
        ]
    }

    fn failures_text(&self) -> String {
        let failures = self.failures().into_iter().filter_map(|run| Some((run.seed, run.broken.as_ref()?)));
        let lines = failures.map(|(seed, broken)| {
            format!("seed {seed}: {}: {}", broken.checker, broken.what.lines().next().unwrap_or_default())
        });
        listed("Failed", lines)
    }

    fn marks_text(&self, all_marks: &[&str]) -> String {
        let row = |(mark, hits): (&String, &u64)| {
            vec![mark.clone(), hits.to_string(), self.seeds_with_mark.get(mark).unwrap_or(&0).to_string()]
        };
        let hit: Vec<_> = self.figures.marks.iter().filter(|(_, hits)| **hits > 0).map(row).collect();
        let missed = format!("Marks never hit (from {SEEDS_FOR_ALL_MARKS} seeds on, that is a failure)");
        section("Marks that were hit: how often, and in how many seeds", &hit)
            + &listed(&missed, self.never_hit(all_marks))
    }

    /// Lists the unused parts of the public API, if the run tracks API use.
    fn api_text(&self) -> String {
        let used = &self.figures.used;
        if used.is_empty() {
            return String::new();
        }
        let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (group, name) in Api::get().unused(used).into_iter().filter_map(|part| part.split_once('.')) {
            groups.entry(group).or_default().push(name);
        }
        let lines = groups.iter().map(|(group, names)| format!("{group}: {}", names.join(", ")));
        listed("Parts of the public API that no workload used", lines)
    }
}

fn operations(figures: &Figures) -> Vec<Vec<String>> {
    let mut rows = vec![["", "all", "done", "refused", "unknown"].map(String::from).to_vec()];
    for (kind, ends) in &figures.operations {
        let counts = [ends.all(), ends.ok, ends.refused, ends.unknown].map(|count| count.to_string());
        rows.push([kind.clone()].into_iter().chain(counts).collect());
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

fn rows(all: impl IntoIterator<Item = (impl Display, impl Display)>) -> Vec<Vec<String>> {
    all.into_iter().map(|(name, value)| vec![name.to_string(), value.to_string()]).collect()
}

/// Formats indented lines under a title. Returns an empty text if there are no lines.
pub(super) fn listed(title: &str, lines: impl IntoIterator<Item: Display>) -> String {
    let lines: String = lines.into_iter().map(|line| format!("  {line}\n")).collect();
    if lines.is_empty() { lines } else { format!("\n{title}\n{lines}") }
}

/// Formats a titled table. The first column is left-aligned, and the numbers are right-aligned.
/// Returns an empty text if there are no rows.
#[must_use]
pub fn section(title: &str, rows: &[Vec<String>]) -> String {
    let Some(width) = rows.iter().filter_map(|row| row.first()).map(|name| name.chars().count()).max() else {
        return String::new();
    };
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
