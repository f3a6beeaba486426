//! Prevents a forked child process from using or dropping its parent's objects.

/// A value that may be used or dropped only in the process that created it. In a forked child,
/// dropping the value could wake the parent's runtime, or block on a mutex held by a thread that
/// doesn't exist in the child.
pub struct PerProcess<T> {
    process: u32,
    value: Option<T>,
}

impl<T> PerProcess<T> {
    /// Ties the value to this process.
    pub fn new(value: T) -> Self {
        Self { process: std::process::id(), value: Some(value) }
    }

    /// The value, or `None` in a forked child.
    pub fn get(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| self.process == std::process::id())
    }
}

impl<T> Drop for PerProcess<T> {
    fn drop(&mut self) {
        if self.get().is_none() {
            std::mem::forget(self.value.take());
        }
    }
}
