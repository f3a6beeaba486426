//! Collects the metrics of one scrape, and encodes them in Prometheus' text format.

use num_traits::AsPrimitive;
use prometheus::{
    TextEncoder,
    proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType},
};

use crate::Histogram;

/// Collects families of metrics, each followed by its samples.
#[derive(Debug)]
pub struct Text {
    prefix: &'static str,
    families: Vec<MetricFamily>,
}

impl Default for Text {
    fn default() -> Self {
        Self { prefix: "ringfence_", families: Vec::new() }
    }
}

impl Text {
    /// Creates a collector that adds no prefix to names, for standard metrics such as
    /// `process_open_fds`.
    pub fn of_full_names() -> Self {
        Self { prefix: "", ..Self::default() }
    }

    /// Begins a family. `kind` is `counter`, `gauge` or `histogram`.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let mut family = MetricFamily::default();
        family.set_name(format!("{}{name}", self.prefix));
        family.set_help(help.to_owned());
        family.set_field_type(match kind {
            "counter" => MetricType::COUNTER,
            "histogram" => MetricType::HISTOGRAM,
            _ => MetricType::GAUGE,
        });
        self.families.push(family);
    }

    /// Adds a family with a single sample that has no labels.
    pub fn single(&mut self, name: &str, kind: &str, help: &str, value: impl AsPrimitive<f64>) {
        self.family(name, kind, help);
        self.sample(name, &[], value);
    }

    /// Adds a sample to the family of that name.
    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl AsPrimitive<f64>) {
        // Set both values: the encoder reads the one that matches the family's type.
        let (mut counter, mut gauge) = (Counter::default(), Gauge::default());
        counter.set_value(value.as_());
        gauge.set_value(value.as_());
        let mut metric = Metric::from_gauge(gauge);
        metric.set_counter(counter);
        self.add(name, labels, metric);
    }

    /// Adds a histogram to the family of that name.
    pub fn histogram(&mut self, name: &str, labels: &[(&str, &str)], histogram: &Histogram) {
        self.add(name, labels, histogram.metric());
    }

    /// Encodes the families that have samples.
    pub fn finish(mut self) -> String {
        self.families.retain(|family| !family.get_metric().is_empty());
        // Encoding fails only for a family without a name or without samples.
        TextEncoder::new().encode_to_string(&self.families).unwrap_or_default()
    }

    fn add(&mut self, name: &str, labels: &[(&str, &str)], mut metric: Metric) {
        let pair = |(name, value): &(&str, &str)| {
            let mut pair = LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value((*value).to_owned());
            pair
        };
        metric.set_label(labels.iter().map(pair).collect());
        let prefix = self.prefix;
        let family = self.families.iter_mut().rfind(|family| family.name().strip_prefix(prefix) == Some(name));
        debug_assert!(family.is_some(), "{name} has no family");
        if let Some(family) = family {
            family.mut_metric().push(metric);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Bounds;

    #[test]
    fn a_family_without_samples_is_left_out() {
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
        text.family("sizes", "histogram", "Sizes.");
        text.histogram("sizes", &[("kind", "data")], &histogram);
        let text = text.finish();
        let end = "ringfence_sizes_bucket{kind=\"data\",le=\"+Inf\"} 1\nringfence_sizes_sum{kind=\"data\"} 3\nringfence_sizes_count{kind=\"data\"} 1\n";
        assert!(text.contains("\nringfence_sizes_bucket{kind=\"data\",le=\"1\"} 0\n") && text.ends_with(end), "{text}");
    }
}
