//! The receiving end of a stream that a background task fills.

use std::task::{Context, Poll, ready};

use tokio::sync::mpsc;

use crate::call::{Error, Result};

/// Ends only after an error or a `close`, so that a reader never takes a dead task for the end.
#[derive(Debug)]
pub(crate) struct Feed<T>(Option<mpsc::Receiver<Result<T>>>);

impl<T> Feed<T> {
    pub(crate) fn new(items: mpsc::Receiver<Result<T>>) -> Self {
        Self(Some(items))
    }

    pub(crate) fn close(&mut self) {
        self.0 = None;
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        let Some(items) = &mut self.0 else { return Poll::Ready(None) };
        let item = ready!(items.poll_recv(context)).unwrap_or_else(|| Err(Error::runtime_gone("began this stream")));
        Poll::Ready(Some(item.inspect_err(|_| self.close())))
    }
}
