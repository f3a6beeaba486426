//! The campaign of `elect run`, which starts its command in each term.

use nix::sys::signal::Signal;
use ringfence_client::{Pace, TermEnd};
use tokio::time::{Instant, timeout};

use super::claim_request::Request;
use super::hold::{self, Outcome};
use crate::args::RunArgs;
use crate::child::environment;
use crate::context::{Context, Done};
use crate::output::exit;
use crate::signals::{Signals, exit_code};

/// A terminal may send these to the command alone. Its exit code then shows that the user is done.
const TERMINAL_SIGNALS: [Signal; 3] = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT];

/// Campaigns until the command exits, and returns its exit code. With `keeps_going`, a command that
/// fails ends only the term.
pub async fn run(context: &Context, mut request: Request<'_>, args: &RunArgs, keeps_going: bool) -> Done {
    let mut signals = Signals::new()?;
    let mut pace = Pace::default();
    let mut last: Option<Outcome> = None;
    loop {
        let held = match (hold::acquire(context, &mut signals, &request).await, last) {
            // If the new campaign fails, report the end of the last term, which is more useful.
            (Err(failure), Some(last)) if [exit::NOT_GRANTED, exit::UNAVAILABLE].contains(&failure.code) => {
                return last.done();
            }
            (held, _) => held?,
        };
        request.has_led = true;
        let began = Instant::now();
        let outcome = hold::run_command(context, held, args, environment::ELECTION, &mut signals).await?;
        let (end, why) = match &outcome {
            _ if signals.asked_to_end() => return outcome.done(),
            Outcome::Stopped(failure) => (TermEnd::Stopped, failure.message.clone()),
            Outcome::Exited(code, _) if keeps_going && is_failure(*code) => {
                (TermEnd::Failed, format!("the command failed with exit code {code}, so the candidate resigned"))
            }
            Outcome::Exited(..) => return outcome.done(),
        };
        context.output.warn(&format!("{why}; it campaigns again"));
        if let Ok(signal) = timeout(pace.pause(request.name, end, began.elapsed()), signals.next_end()).await {
            return Err(request.interrupted(signal));
        }
        last = Some(outcome);
    }
}

fn is_failure(code: u8) -> bool {
    code != exit::DONE && TERMINAL_SIGNALS.iter().all(|signal| code != exit_code(*signal as i32))
}
