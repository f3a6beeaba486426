//! Drops large values off the runtime's workers. Freeing a state of a million keys, or deleting a
//! snapshot's file, takes longer than an election timeout.

use std::ops::{Deref, DerefMut};

/// Drops a value on a thread for blocking work. Outside a runtime, and in simulation, drops it at
/// once.
pub fn discard<T: Send + 'static>(value: T) {
    #[cfg(not(madsim))]
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn_blocking(move || drop(value));
        return;
    }
    drop(value);
}

/// Holds a value across an `await`, and [discards](discard) it if the task fails or is cancelled.
pub struct Bulky<T: Send + 'static>(Option<T>);

const PRESENT: &str = "only `into_inner` and `drop` take the value, and both consume its holder";

impl<T: Send + 'static> Bulky<T> {
    pub fn new(value: T) -> Self {
        Self(Some(value))
    }

    #[allow(clippy::expect_used, reason = "see `PRESENT`")]
    pub fn into_inner(mut self) -> T {
        self.0.take().expect(PRESENT)
    }
}

impl<T: Send + 'static> Deref for Bulky<T> {
    type Target = T;

    #[allow(clippy::expect_used, reason = "see `PRESENT`")]
    fn deref(&self) -> &T {
        self.0.as_ref().expect(PRESENT)
    }
}

impl<T: Send + 'static> DerefMut for Bulky<T> {
    #[allow(clippy::expect_used, reason = "see `PRESENT`")]
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(PRESENT)
    }
}

impl<T: Send + 'static> Drop for Bulky<T> {
    fn drop(&mut self) {
        if let Some(value) = self.0.take() {
            discard(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{ThreadId, current};

    use super::*;

    struct Witness(tokio::sync::mpsc::UnboundedSender<ThreadId>);

    impl Drop for Witness {
        fn drop(&mut self) {
            self.0.send(current().id()).unwrap();
        }
    }

    #[tokio::test]
    async fn another_thread_drops_the_value() {
        let (sender, mut dropped) = tokio::sync::mpsc::unbounded_channel();
        drop(Bulky::new(Witness(sender)));
        assert_ne!(dropped.recv().await.unwrap(), current().id());
    }
}
