//! Prometheus' text format, version 0.0.4.

use std::fmt::{Display, Write};

use crate::Histogram;

/// The names of Ringfence's own metrics begin with this.
const PREFIX: &str = "ringfence_";

/// Collects families of metrics, each followed by its samples.
#[derive(Debug)]
pub struct Text {
    prefix: &'static str,
    text: String,
    /// Head of the newest family, which is written with its first sample: a family without samples
    /// is left out.
    head: String,
}

impl Default for Text {
    fn default() -> Self {
        Self { prefix: PREFIX, text: String::new(), head: String::new() }
    }
}

impl Text {
    /// A text for metrics that other programs have, too, and that keep their names here.
    pub fn of_full_names() -> Self {
        Self { prefix: "", ..Self::default() }
    }

    /// Begins a family.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let prefix = self.prefix;
        self.head = format!("# HELP {prefix}{name} {help}\n# TYPE {prefix}{name} {kind}\n");
    }

    /// Writes a family with a single sample that has no labels.
    pub fn single(&mut self, name: &str, kind: &str, help: &str, value: impl Display) {
        self.family(name, kind, help);
        self.sample(name, &[], value);
    }

    /// A value, with its labels.
    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.line(name, "", labels, None, value);
    }

    /// All samples of a histogram.
    pub fn histogram(&mut self, name: &str, labels: &[(&str, &str)], histogram: &Histogram) {
        let mut all = 0;
        for (end, count) in histogram.cumulated() {
            let end = if end.is_finite() { end.to_string() } else { "+Inf".to_owned() };
            self.line(name, "_bucket", labels, Some(&end), count);
            all = count;
        }
        self.line(name, "_sum", labels, None, histogram.sum());
        self.line(name, "_count", labels, None, all);
    }

    /// The whole.
    pub fn finish(self) -> String {
        self.text
    }

    // Writing to a string can't fail.
    fn line(&mut self, name: &str, end: &str, labels: &[(&str, &str)], le: Option<&str>, value: impl Display) {
        self.text.push_str(&std::mem::take(&mut self.head));
        let _ = write!(self.text, "{}{name}{end}", self.prefix);
        let labels = labels.iter().copied().chain(le.map(|le| ("le", le)));
        let mut before = '{';
        for (label, value) in labels {
            let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            let _ = write!(self.text, "{before}{label}=\"{value}\"");
            before = ',';
        }
        let close = if before == ',' { "}" } else { "" };
        let _ = writeln!(self.text, "{close} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Bounds;

    #[test]
    fn a_family_is_told_with_its_samples_and_not_without() {
        let mut text = Text::default();
        text.family("empty", "counter", "Nothing.");
        text.family("found_total", "counter", "Found.");
        text.sample("found_total", &[("where", "a \"b\"\\\n"), ("who", "c")], 7);
        text.sample("found_total", &[], 8);
        let expected = "# HELP ringfence_found_total Found.\n# TYPE ringfence_found_total counter\n\
                        ringfence_found_total{where=\"a \\\"b\\\"\\\\\\n\",who=\"c\"} 7\nringfence_found_total 8\n";
        assert_eq!(text.finish(), expected);
    }

    #[test]
    fn metrics_of_other_programs_keep_their_names() {
        let mut text = Text::of_full_names();
        text.single("process_open_fds", "gauge", "Open files.", 3);
        assert_eq!(
            text.finish(),
            "# HELP process_open_fds Open files.\n# TYPE process_open_fds gauge\nprocess_open_fds 3\n"
        );
    }

    #[test]
    fn a_histogram_ends_with_sum_and_count() {
        let histogram = Histogram::new(&Bounds::REQUESTS);
        histogram.add(3);
        let mut text = Text::default();
        text.histogram("sizes", &[("kind", "data")], &histogram);
        let text = text.finish();
        let end = "ringfence_sizes_bucket{kind=\"data\",le=\"+Inf\"} 1\nringfence_sizes_sum{kind=\"data\"} 3\nringfence_sizes_count{kind=\"data\"} 1\n";
        assert!(
            text.starts_with("ringfence_sizes_bucket{kind=\"data\",le=\"1\"} 0\n") && text.ends_with(end),
            "{text}"
        );
    }
}
