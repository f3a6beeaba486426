//! Draws one seed's time line, with lanes for machines, locks, clients and watches.

use std::collections::BTreeSet;

use super::{
    escape, page,
    spans::{Activity, Span, connections, lives, owners, rows, sessions},
    tiles,
};
use crate::{
    checkers::Verdict,
    history::{Action, Answer, Ended, Fault, History, Machine, Time, Told},
    report::{Figures, SECOND, events::servers, seconds, words},
};

/// The width of the column of names to the left of the lanes.
const NAMES: u32 = 130;
/// The width of one simulated second, unless the picture would then be wider than [`WIDTH_MAX`].
const SECOND_WIDTH: f64 = 40.0;
/// The minimum and maximum width of the picture.
const WIDTH_MIN: f64 = 1000.0;
const WIDTH_MAX: f64 = 8000.0;
const AXIS: f64 = 26.0;
/// The height of a lane that has a single row.
const LANE: f64 = 30.0;
/// Height of each row of bars in a lane.
const ROW: f64 = 21.0;
/// The height of a row of captions, and the average width of their letters in a wide font.
const CAPTION: f64 = 26.0;
const LETTER: f64 = 8.6;
/// Maximum number of lanes for locks, and likewise for watches. Without a limit, the page could be
/// too large for a browser.
const LANES_MAX: usize = 60;

/// The lanes drawn so far.
struct Picture<'a> {
    history: &'a History,
    scale: f64,
    width: f64,
    y: f64,
    names: String,
    lanes: String,
}

/// Renders one seed's page. `command` is the command that runs the seed again.
#[must_use]
pub fn seed_page(history: &History, seed: u64, verdict: &Verdict, figures: &Figures, command: &str) -> String {
    run_page(history, &format!("Seed {seed}"), verdict, figures, command)
}

/// Like [`seed_page`], with any title.
#[must_use]
pub fn run_page(history: &History, title: &str, verdict: &Verdict, figures: &Figures, command: &str) -> String {
    let mut body = format!("<h1>{}</h1>\n", escape(title));
    if verdict.broken.is_empty() {
        body.push_str("<p class=\"good\">The checkers found no broken guarantee.</p>\n");
    }
    for broken in &verdict.broken {
        let (checker, what) = (escape(broken.checker), escape(&broken.what));
        body.push_str(&format!("<pre class=\"bad\"><b>{checker}</b> at {:.6} s: {what}</pre>\n", seconds(broken.at)));
    }
    for (checker, why) in &verdict.unknown {
        body.push_str(&format!("<p class=\"soft\">Not decided: {}: {}</p>\n", escape(checker), escape(why)));
    }
    body.push_str(&format!("<p><code>{}</code></p>\n", escape(command)));
    body.push_str(&picture(history, verdict));
    body.push_str(&key(history));
    let numbers = [
        ("simulated seconds", format!("{:.1}", figures.simulated_seconds)),
        ("operations", figures.all_operations().to_string()),
        ("faults with an effect", figures.all_faults().to_string()),
    ];
    body.push_str(&tiles(numbers, figures));
    body.push_str(&fault_list(&history.faults));
    page(title, &body)
}

/// Explains the colours that have no label.
fn key(history: &History) -> String {
    let colours = [
        ("var(--up)", "server runs"),
        ("url(#paused)", "paused"),
        ("var(--warn)", "links cut"),
        ("var(--good)", "call succeeded"),
        ("var(--bad)", "call refused"),
        ("var(--soft)", "no answer"),
    ];
    let items = colours.map(|(fill, what)| {
        format!("<span><svg width=\"22\" height=\"12\"><rect width=\"22\" height=\"12\" fill=\"{fill}\"/></svg>{what}</span>")
    });
    let beliefs = if history.beliefs.is_empty() { "" } else { " The thin line under a lock is its client's belief." };
    let notes = format!("✓ and ✕ are writes with a token.{beliefs} Hover for details.");
    format!("<div class=\"key\">{}<span>{notes}</span></div>\n", items.concat())
}

const PATTERNS: &str = "<defs><pattern id=\"paused\" width=\"6\" height=\"6\" patternUnits=\"userSpaceOnUse\" patternTransform=\"rotate(45)\">\
<rect width=\"6\" height=\"6\" fill=\"var(--up)\"/><rect width=\"3\" height=\"6\" fill=\"var(--soft)\"/></pattern></defs>\n";

fn picture(history: &History, verdict: &Verdict) -> String {
    let whole = seconds(history.end).max(0.001);
    let width = (whole * SECOND_WIDTH).clamp(WIDTH_MIN, WIDTH_MAX);
    let (names, lanes) = (String::new(), String::new());
    let mut picture = Picture { history, scale: width / whole, width, y: AXIS, names, lanes };
    // A story names its faults in its captions.
    if history.captions.is_empty() {
        picture.faults();
    }
    picture.servers();
    picture.locks();
    picture.clients();
    picture.watches();
    picture.axis(whole);
    for broken in &verdict.broken {
        let title = format!("{}: {}", broken.checker, broken.what);
        picture.upright(broken.at, AXIS - 6.0, picture.y, "var(--bad)", &title);
    }
    let Picture { y: height, names, lanes, .. } = picture;
    format!(
        "<div class=\"line\">\n<svg class=\"names\" width=\"{NAMES}\" height=\"{height}\">\n{names}</svg>\n\
         <div class=\"time\"><svg width=\"{width:.0}\" height=\"{height}\" role=\"img\">\n{PATTERNS}{lanes}</svg></div>\n</div>\n"
    )
}

impl Picture<'_> {
    fn x(&self, at: Time) -> f64 {
        seconds(at) * self.scale
    }

    /// Starts a lane below the previous one, and returns its vertical position.
    fn lane(&mut self, name: &str, height: f64) -> f64 {
        let (y, short, name) = (self.y, escape(&words::shortened(name, 19)), escape(name));
        self.names += &format!("<text x=\"10\" y=\"{:.1}\">{short}<title>{name}</title></text>\n", y + 19.0);
        self.y += height;
        let rule = self.y - 0.5;
        self.lanes.push_str(&format!("<path d=\"M0 {rule}H{:.0}\" stroke=\"var(--line)\"/>\n", self.width));
        self.names.push_str(&format!("<path d=\"M0 {rule}H{NAMES}\" stroke=\"var(--line)\"/>\n"));
        y
    }

    fn heading(&mut self, name: &str) {
        self.names += &format!("<text class=\"head\" x=\"10\" y=\"{:.1}\">{}</text>\n", self.y + 18.0, escape(name));
        self.y += 24.0;
    }

    fn bar(&mut self, (from, until): (Time, Time), y: f64, height: f64, fill: &str, title: &str) {
        let x = self.x(from);
        let width = (self.x(until) - x).max(1.0);
        let place = format!("x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" fill=\"{fill}\"");
        self.shape("rect", &place, &format!("{:.3} – {:.3} s: {title}", seconds(from), seconds(until)));
    }

    /// Labels a bar, if the bar is wide enough for the label.
    fn label(&mut self, (from, until): (Time, Time), y: f64, words: &str) {
        let x = self.x(from);
        let available = self.x(until) - x;
        if words.chars().fold(8.0, |width, _| width + 6.5) <= available {
            let words = escape(words);
            self.lanes.push_str(&format!("<text class=\"on\" x=\"{:.1}\" y=\"{y:.1}\">{words}</text>\n", x + 4.0));
        }
    }

    /// Writes the machine's steps of a story above its lane, each with its number.
    fn captions(&mut self, machine: Machine) {
        let mut spans = Vec::new();
        for (number, caption) in (1..).zip(&self.history.captions).filter(|(_, caption)| caption.machine == machine) {
            let x = self.x(caption.at).max(12.0);
            let length = caption.text.chars().count() as f64 * LETTER + 16.0;
            let left = if x + length > self.width { x - length } else { x };
            spans.push(Span { from: left as u64, until: (left + length) as u64, what: (number, caption, x, left < x) });
        }
        let (places, count) = rows(&spans);
        let bottom = self.y + count as f64 * CAPTION;
        for (span, row) in spans.iter().zip(places) {
            let (number, caption, x, is_left) = span.what;
            let y = self.y + row as f64 * CAPTION + 15.0;
            let (anchor, offset) = if is_left { ("end", -15.0) } else { ("start", 15.0) };
            self.upright(caption.at, y, bottom + 4.0, "var(--ink)", &caption.text);
            self.lanes += &format!(
                "<g transform=\"translate({x:.1} {y:.1})\"><circle r=\"10\" fill=\"var(--ink)\"/>\
                 <text class=\"number\" y=\"4\" text-anchor=\"middle\">{number}</text>\
                 <text class=\"step\" x=\"{offset}\" y=\"5\" text-anchor=\"{anchor}\">{}</text></g>\n",
                escape(&caption.text)
            );
        }
        self.y = bottom;
    }

    fn upright(&mut self, at: Time, from: f64, until: f64, colour: &str, title: &str) {
        let place = format!("d=\"M{:.1} {from:.1}V{until:.1}\" stroke=\"{colour}\" stroke-width=\"2\"", self.x(at));
        self.shape("path", &place, &format!("{:.6} s: {title}", seconds(at)));
    }

    fn dot(&mut self, at: Time, y: f64, fill: &str, title: &str) {
        let place = format!("cx=\"{:.1}\" cy=\"{y:.1}\" r=\"3.5\" fill=\"{fill}\"", self.x(at));
        self.shape("circle", &place, &format!("{:.6} s: {title}", seconds(at)));
    }

    fn shape(&mut self, tag: &str, attributes: &str, title: &str) {
        self.lanes += &format!("<{tag} {attributes}><title>{}</title></{tag}>\n", escape(title));
    }

    fn axis(&mut self, whole: f64) {
        let step = match whole.ceil() as u64 {
            0..=30 => 1,
            31..=300 => 5,
            _ => 10,
        };
        for second in (0..=whole as u64).step_by(step) {
            let x = self.x(second * SECOND);
            let label = format!("<text class=\"small\" x=\"{:.1}\" y=\"14\">{second} s</text>", x + 2.0);
            self.lanes +=
                &format!("<g class=\"soft\">{label}</g><path d=\"M{x:.1} 18V{AXIS}\" stroke=\"var(--line)\"/>\n");
        }
    }

    fn faults(&mut self) {
        let history = self.history;
        let y = self.lane("faults", LANE);
        for fault in &history.faults {
            let (fill, none) = if fault.effective { ("var(--bad)", "") } else { ("var(--soft)", " (without effect)") };
            self.dot(fault.at, y + LANE / 2.0, fill, &format!("{}{none}", fault.what));
        }
    }

    fn servers(&mut self) {
        let history = self.history;
        let all = servers(history);
        for id in &all {
            let machine = Machine::Server(*id);
            self.captions(machine);
            let y = self.lane(&format!("server {id}"), LANE + 18.0);
            for life in lives(history, machine) {
                let (fill, what) = match life.what {
                    Activity::Up => ("var(--up)", "runs"),
                    Activity::Paused => ("url(#paused)", "is paused"),
                };
                self.bar((life.from, life.until), y + 5.0, 22.0, fill, &format!("server {id} {what}"));
            }
            for led in history.leaders.iter().filter(|led| led.server == *id) {
                let term = led.term >> 8;
                let title = format!("server {id} leads in term {term}");
                self.bar((led.from, led.until), y + 7.0, 18.0, "var(--lead)", &title);
                self.label((led.from, led.until), y + 20.0, &format!("leader, term {term}"));
                self.upright(led.from, y + 2.0, y + 30.0, "var(--lead)", &title);
            }
            for by in history.applied.iter().filter(|by| by.server == *id && by.installed) {
                let title = format!("server {id} installed a snapshot of {}", by.index);
                self.dot(by.at, y + 16.0, "var(--bar)", &title);
            }
            self.cuts(&all, machine, y + 29.0);
        }
    }

    /// Draws a strip while a machine has cut links. It is wide if a server reaches no majority.
    fn cuts(&mut self, servers: &[u64], machine: Machine, y: f64) {
        for span in connections(self.history, servers, machine) {
            let cut =
                if span.what.cut.is_empty() { String::new() } else { format!("; cut: {}", span.what.cut.join(" ")) };
            let title = match span.what.side {
                Some(side) => format!("side {}{cut}", side + 1),
                None => cut.trim_start_matches("; ").to_owned(),
            };
            self.bar((span.from, span.until), y, if span.what.is_cut_off { 16.0 } else { 2.0 }, "var(--warn)", &title);
            if span.what.is_cut_off {
                self.label((span.from, span.until), y + 12.0, "cut off from the majority");
            }
        }
    }

    fn locks(&mut self) {
        let locks = owners(self.history);
        if locks.is_empty() {
            return;
        }
        self.heading(&counted("Locks", locks.len()));
        for (lock, spans) in locks.iter().take(LANES_MAX) {
            let (places, count) = rows(spans);
            let y = self.lane(lock, rows_height(count, ROW + 4.0));
            for (span, row) in spans.iter().zip(places) {
                let (top, owner) = (y + 5.0 + row as f64 * (ROW + 4.0), &span.what);
                let who = owner
                    .client
                    .map_or_else(|| format!("session {}", owner.session), |client| format!("client {client}"));
                let title = format!("{who} owns {lock}, token {}, session {}", owner.token, owner.session);
                let fill = colour(owner.client);
                self.bar((span.from, span.until), top, ROW - 3.0, &fill, &title);
                self.label((span.from, span.until), top + 13.0, &format!("{who}, token {}", owner.token));
                if let Some(believed) = owner.believed {
                    let title = format!("{who} saw itself as the owner of {lock}, token {}", owner.token);
                    self.bar(believed, top + ROW - 2.0, 3.0, &fill, &title);
                }
            }
        }
    }

    fn clients(&mut self) {
        let history = self.history;
        let sessions = sessions(history);
        let callers = history.calls.iter().map(|call| call.client);
        let all: BTreeSet<u32> = callers.chain(sessions.iter().filter_map(|span| span.what.1)).collect();
        if all.is_empty() {
            return;
        }
        self.heading("Clients");
        for client in all {
            let mine = Vec::from_iter(sessions.iter().filter(|span| span.what.1 == Some(client)).cloned());
            let (places, count) = rows(&mine);
            self.captions(Machine::Client(client));
            let y = self.lane(&format!("client {client}"), rows_height(count, 17.0) + 22.0);
            for life in lives(history, Machine::Client(client)).iter().filter(|life| life.what == Activity::Paused) {
                self.bar((life.from, life.until), y + 5.0, 16.0, "url(#paused)", &format!("client {client} is paused"));
            }
            self.calls(client, y + 5.0);
            for (span, row) in mine.iter().zip(places) {
                let (session, _, expired) = span.what;
                let top = y + 26.0 + row as f64 * 17.0;
                let title = format!("session {session}{}", if expired { ", which expired" } else { "" });
                self.bar((span.from, span.until), top, 15.0, &colour(Some(client)), &title);
                self.label((span.from, span.until), top + 12.0, "lease");
                if expired {
                    self.dot(span.until, top + 7.5, "var(--bad)", &format!("session {session} expired"));
                }
            }
            self.cuts(&[], Machine::Client(client), self.y - 4.0);
        }
    }

    fn calls(&mut self, client: u32, y: f64) {
        let history = self.history;
        for call in history.calls.iter().filter(|call| call.client == client) {
            let is_fenced = matches!(call.action, Action::FencedPut { .. } | Action::Register { .. });
            let (fill, sign) = match call.ended {
                Ended::Ok(Answer::Unchanged { .. }) if is_fenced => ("var(--bad)", Some('✕')),
                Ended::Ok(_) => ("var(--good)", Some('✓')),
                Ended::Refused(_) => ("var(--bad)", Some('✕')),
                Ended::Unknown => ("var(--soft)", None),
            };
            let title = format!("{} → {}", words::action(&call.action), words::ended(&call.ended));
            self.bar((call.start, call.end), y, 16.0, fill, &title);
            if let Action::Acquire { lock, .. } = &call.action {
                self.label((call.start, call.end), y + 12.0, &format!("waits for “{lock}”"));
            }
            if let Some(sign) = sign.filter(|_| is_fenced) {
                let x = self.x(call.end);
                self.shape("circle", &format!("cx=\"{x:.1}\" cy=\"{:.1}\" r=\"9\" fill=\"{fill}\"", y + 8.0), &title);
                let place = format!("x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\"", y + 12.0);
                self.lanes += &format!("<text class=\"on\" {place}>{sign}</text>\n");
            }
        }
    }

    fn watches(&mut self) {
        let history = self.history;
        if history.watches.is_empty() {
            return;
        }
        self.heading(&counted("Watches", history.watches.len()));
        for watch in history.watches.iter().take(LANES_MAX) {
            let name = format!("{} by {}", watch.prefix, watch.client);
            let y = self.lane(&name, LANE);
            let until = match watch.told.last() {
                Some((at, Told::Compacted { .. } | Told::Failed(_))) => *at,
                _ => history.end,
            };
            self.bar((watch.start, until), y + 13.0, 4.0, "var(--line)", &format!("watch {name} from {}", watch.from));
            for (at, told) in &watch.told {
                let fill = match told {
                    Told::Events(_) => colour(Some(watch.client)),
                    Told::Snapshot { .. } => "var(--bar)".to_owned(),
                    Told::Progress { .. } => "var(--soft)".to_owned(),
                    Told::Compacted { .. } | Told::Failed(_) => "var(--bad)".to_owned(),
                };
                self.dot(*at, y + LANE / 2.0, &fill, &words::told(told));
            }
        }
    }
}

/// Returns a client's colour. Clients with consecutive numbers get clearly different hues.
fn colour(client: Option<u32>) -> String {
    client.map_or_else(
        || "var(--soft)".to_owned(),
        |client| format!("hsl({} 55% 45%)", (140 + u64::from(client) * 67) % 360),
    )
}

fn rows_height(rows: usize, each: f64) -> f64 {
    (rows as f64 * each + 9.0).max(LANE)
}

fn counted(name: &str, count: usize) -> String {
    if count > LANES_MAX { format!("{name}: {LANES_MAX} of {count}") } else { name.to_owned() }
}

fn fault_list(faults: &[Fault]) -> String {
    if faults.is_empty() {
        return String::new();
    }
    let mut html = "<h2>Faults</h2>\n<table>\n".to_owned();
    for fault in faults {
        let class = if fault.effective { "" } else { " class=\"soft\"" };
        let at = seconds(fault.at);
        let what = escape(&fault.what);
        html += &format!("<tr{class}><td class=\"n\">{at:.3} s</td><td>{what}</td></tr>\n");
    }
    html.push_str("</table>\n");
    html
}
