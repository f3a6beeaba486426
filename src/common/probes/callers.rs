//! Tells a simulated server when a caller has cancelled its call. A real connection resets the
//! caller's stream, but the simulated transport doesn't.

use std::{future::Future, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use madsim::{rand::random, time::sleep};
use tokio::sync::oneshot;

use crate::hooks::{Delivery, Message, fate};

/// A caller that waits for an answer. Dropping this value before the answer arrives cancels the
/// call.
#[derive(Debug)]
pub struct Caller {
    to: u64,
    gone: Option<oneshot::Sender<Departure>>,
}

/// The server's handle to a [`Caller`]. It travels with the request, and its clones refer to the
/// same caller.
#[derive(Clone, Debug)]
pub struct Line(Shared<BoxFuture<'static, Departure>>);

/// The way in which the server learns that a caller has gone.
#[derive(Clone, Copy, Debug)]
enum Departure {
    /// The reset of the caller's stream arrives after this delay.
    After(Duration),
    /// The stream's reset is lost, so the server notices only when its keepalive times out.
    Silent,
    /// The caller got its answer.
    Answered,
}

impl Caller {
    /// Creates a caller that calls this server, and the handle to send with the caller's request.
    #[must_use]
    pub fn to(server: u64) -> (Self, Line) {
        let (gone, receiver) = oneshot::channel();
        let line = async move { receiver.await.unwrap_or(Departure::Silent) };
        (Self { to: server, gone: Some(gone) }, Line(line.boxed().shared()))
    }

    /// Waits for the call's answer. If the call fails, the server sees a cancellation, since the
    /// error may be the caller's own timeout.
    pub async fn waits_for<T, E>(mut self, call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let answer = call.await;
        if answer.is_ok() {
            self.notify(Departure::Answered);
        }
        answer
    }

    fn notify(&mut self, departure: Departure) {
        if let Some(gone) = self.gone.take() {
            // Ignore the error. It means that the request was never sent, so no server is waiting
            // for this notice.
            let _ = gone.send(departure);
        }
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        if self.gone.is_some() {
            self.notify(match fate(Message { kind: "reset", from: 0, to: self.to }) {
                Delivery::Deliver | Delivery::Twice(_) | Delivery::LoseAnswer | Delivery::Sever => {
                    Departure::After(Duration::ZERO)
                }
                Delivery::Delay(late) | Delivery::Stray(late) => Departure::After(late),
                Delivery::Lose | Delivery::Hang => Departure::Silent,
            });
        }
    }
}

impl Line {
    /// Computes the answer, or returns `None` as soon as the caller has gone. A server needs at
    /// most `silence_max` to notice a dead connection.
    pub async fn attend<T>(self, silence_max: Duration, answer: impl Future<Output = T>) -> Option<T> {
        let gone = async {
            match self.0.await {
                Departure::After(late) => sleep(late).await,
                Departure::Silent => sleep(silence_max.mul_f64(random::<f64>())).await,
                Departure::Answered => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = gone => None,
        }
    }
}
