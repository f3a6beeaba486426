//! Catches the signals of job control while a command runs, so that they can reach it too.
//!
//! At all other times they must suspend this program as usual. Tokio never removes a handler, so
//! this module sets Tokio's handlers aside, and installs them again.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use nix::sys::signal::Signal;
use parking_lot::Mutex;
use ringfence_machine::signals::{Action, is_ignored};
use tokio::signal::unix::{self, SignalKind};

const CAUGHT: [Signal; 4] = [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU, Signal::SIGWINCH];

/// For each signal, the action that isn't installed now: the inherited one, or Tokio's handler.
static SET_ASIDE: Mutex<BTreeMap<Signal, Action>> = Mutex::new(BTreeMap::new());

/// Catches the signals until it is dropped. Only one may exist at a time.
pub struct JobSignals(Vec<(Signal, unix::Signal)>);

impl JobSignals {
    /// TSTP stays ignored if the parent ignored it. TTIN and TTOU don't, because the command would
    /// inherit that, and could then never ask for the terminal. Shells ignore them within `$(…)`.
    pub fn catch() -> io::Result<Self> {
        let mut caught = Self(Vec::new());
        for signal in CAUGHT {
            let number = signal as i32;
            let inherited = match is_ignored(number) {
                true if signal == Signal::SIGTSTP => continue,
                true => Action::ignore(),
                false => Action::system_default(),
            };
            caught.0.push((signal, unix::signal(SignalKind::from_raw(number))?));
            if let Some(handler) = SET_ASIDE.lock().insert(signal, inherited) {
                handler.install(number);
            }
        }
        Ok(caught)
    }

    /// Returns the next signal. Cancel safe.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let found = streams.find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Runs `work` while the signals have their usual effect.
    pub fn uncaught(&self, work: impl FnOnce()) {
        self.exchange_actions();
        work();
        self.exchange_actions();
    }

    fn exchange_actions(&self) {
        let mut set_aside = SET_ASIDE.lock();
        for (signal, _) in &self.0 {
            set_aside.entry(*signal).and_modify(|action| *action = action.install(*signal as i32));
        }
    }
}

impl Drop for JobSignals {
    fn drop(&mut self) {
        self.exchange_actions();
    }
}
