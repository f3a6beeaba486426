//! Charts of many seeds.

use super::{escape, page, tiles};
use crate::report::{figures::Totals, words};

/// Width of a bar chart.
const WIDTH: f64 = 560.0;
/// The left edge of the bars.
const NAMES: f64 = 190.0;
/// The space for numbers after the longest bar.
const NUMBERS: f64 = 80.0;
/// The distance from one bar to the next.
const STEP: f64 = 22.0;
const DURATION_BARS: usize = 40;

/// A segment of a bar: its value, colour and label.
type Part<'a> = (u64, &'a str, &'a str);

/// Renders the page for a set of seeds. `all_marks` are the marks that the seeds must hit, and
/// `options` are the command-line options of the run.
#[must_use]
pub fn batch_page(totals: &Totals, all_marks: &[&str], options: &str) -> String {
    let figures = &totals.figures;
    let mut body = format!("<h1>Simulation: {} seeds</h1>\n", totals.seeds);
    let class = if totals.objections(all_marks).is_empty() { "good" } else { "bad" };
    body.push_str(&format!("<p class=\"{class}\">{}</p>\n", escape(&totals.verdict(all_marks))));
    body.push_str(&tiles(totals.overview(), figures));
    body.push_str(&failures(totals, options));
    body.push_str("<div class=\"charts\">\n");
    let plain = |all: &std::collections::BTreeMap<String, u64>| {
        let bars = all.iter().map(|(name, count)| (name.clone(), vec![(*count, "var(--bar)", "")]));
        bars.collect::<Vec<_>>()
    };
    body.push_str(&chart("Faults that had an effect", plain(&figures.faults)));
    let operations = figures.operations.iter().map(|(kind, ends)| {
        let parts: Vec<Part<'_>> = vec![
            (ends.ok, "var(--good)", "done"),
            (ends.refused, "var(--warn)", "refused"),
            (ends.unknown, "var(--bad)", "no answer"),
        ];
        (kind.clone(), parts)
    });
    body.push_str(&chart("Operations: done, refused, without an answer", operations.collect()));
    body.push_str(&chart("Refusals", plain(&figures.refusals)));
    body.push_str(&durations(totals));
    let mut marks = plain(&figures.marks);
    let never = totals.never_hit(all_marks);
    marks.retain(|(name, _)| !never.contains(&name.as_str()));
    marks.extend(never.iter().map(|mark| ((*mark).to_owned(), vec![(0, "var(--bar)", "")])));
    body.push_str(&chart("Marks", marks));
    body.push_str(&chart("Checkers that gave up on a part, in how many seeds", plain(&totals.unknown)));
    body.push_str(&chart("Cases that the checkers judged", plain(&totals.judged)));
    body.push_str("</div>\n<h2>Kinds of faults</h2>\n<table>\n");
    for kind in figures.faults.keys() {
        let about = escape(words::fault(kind).unwrap_or_default());
        body.push_str(&format!("<tr><td>{}</td><td>{about}</td></tr>\n", escape(kind)));
    }
    body.push_str("</table>\n");
    page(&format!("Simulation: {} seeds", totals.seeds), &body)
}

fn failures(totals: &Totals, options: &str) -> String {
    let failures = totals.failures();
    if failures.is_empty() {
        return String::new();
    }
    let options = if options.is_empty() { String::new() } else { format!(" {}", escape(options)) };
    let mut html =
        "<h2>Failed</h2>\n<table>\n<tr><th>seed</th><th>broken</th><th>at</th><th>what</th><th></th></tr>\n".to_owned();
    for run in failures {
        let Some(broken) = &run.broken else { continue };
        html.push_str(&format!(
            "<tr><td class=\"n\">{0}</td><td>{1}</td><td class=\"n\">{2:.3} s</td><td><pre>{3}</pre></td>\
             <td><code>scripts/simulate --seed {0}{options}</code></td></tr>\n",
            run.seed,
            escape(&broken.checker),
            broken.at_seconds,
            escape(&broken.what)
        ));
    }
    html.push_str("</table>\n");
    html
}

fn chart(title: &str, mut bars: Vec<(String, Vec<Part<'_>>)>) -> String {
    if bars.is_empty() {
        return String::new();
    }
    let sum = |parts: &[Part<'_>]| parts.iter().map(|(count, ..)| count).sum::<u64>();
    // Sort the largest bars first. Bars of equal size stay in the order of their names.
    bars.sort_by_key(|(_, parts)| std::cmp::Reverse(sum(parts)));
    let most = bars.iter().map(|(_, parts)| sum(parts)).max().unwrap_or_default().max(1);
    let scale = (WIDTH - NAMES - NUMBERS) / most as f64;
    let mut svg = String::new();
    for (place, (name, parts)) in bars.iter().enumerate() {
        let y = STEP * place as f64;
        let all = sum(parts);
        let (short, name, left, base) = (escape(&words::shortened(name, 32)), escape(name), NAMES - 8.0, y + 15.0);
        let colour = if all == 0 { " style=\"fill:var(--bad)\"" } else { "" };
        svg += &format!(
            "<g><title>{name}</title><text x=\"{left}\" y=\"{base}\" text-anchor=\"end\"{colour}>{short}</text>\n"
        );
        let mut x = NAMES;
        for (count, colour, what) in parts.iter().filter(|(count, ..)| *count > 0) {
            let (width, bar) = (*count as f64 * scale, y + 3.0);
            let title = if what.is_empty() { format!("{name}: {count}") } else { format!("{name}: {what}: {count}") };
            svg += &format!("<rect x=\"{x:.1}\" y=\"{bar}\" width=\"{width:.1}\" height=\"16\" fill=\"{colour}\">");
            svg += &format!("<title>{title}</title></rect>");
            x += width;
        }
        svg.push_str(&format!("<text x=\"{:.1}\" y=\"{}\">{all}</text></g>\n", x + 6.0, y + 15.0));
    }
    figure(title, STEP * bars.len() as f64, &svg)
}

/// Draws a histogram of the seeds' durations.
fn durations(totals: &Totals) -> String {
    let longest = totals.runs.iter().map(|run| run.real_seconds).fold(0.0, f64::max);
    if longest <= 0.0 {
        return String::new();
    }
    let mut bars = [0_u64; DURATION_BARS];
    for run in &totals.runs {
        let place = (run.real_seconds / longest * DURATION_BARS as f64) as usize;
        bars[place.min(DURATION_BARS - 1)] += 1;
    }
    let most = bars.iter().max().copied().unwrap_or_default().max(1) as f64;
    let step = WIDTH / DURATION_BARS as f64;
    let mut svg = String::new();
    for (place, count) in bars.iter().enumerate() {
        let (height, x) = (*count as f64 / most * 130.0, place as f64 * step);
        let from = longest * place as f64 / DURATION_BARS as f64;
        let until = from + longest / DURATION_BARS as f64;
        svg.push_str(&format!(
            "<rect x=\"{x:.1}\" y=\"{:.1}\" width=\"{:.1}\" height=\"{height:.1}\" fill=\"var(--bar)\">\
             <title>{count} seeds: {from:.2} to {until:.2} s</title></rect>\n",
            135.0 - height,
            step - 2.0
        ));
    }
    svg.push_str(&format!(
        "<g class=\"soft\"><text x=\"0\" y=\"153\">0</text><text x=\"{WIDTH}\" y=\"153\" text-anchor=\"end\">{longest:.2} s</text></g>\n"
    ));
    figure("Real seconds of a seed", 160.0, &svg)
}

fn figure(title: &str, height: f64, svg: &str) -> String {
    let frame = format!("<svg viewBox=\"0 0 {WIDTH} {height}\" width=\"100%\" role=\"img\">");
    format!("<div><h2>{}</h2>\n{frame}\n{svg}</svg></div>\n", escape(title))
}
