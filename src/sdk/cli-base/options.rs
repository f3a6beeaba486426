//! Passes the command line's options on to a builder.

/// Calls a builder's method only if the user gave the option.
pub trait Optional: Sized {
    /// Applies a flag.
    fn with_flag(self, is_given: bool, set: impl FnOnce(Self) -> Self) -> Self {
        if is_given { set(self) } else { self }
    }

    /// Applies an option that has a value.
    fn with_option<T>(self, given: Option<T>, set: impl FnOnce(Self, T) -> Self) -> Self {
        match given {
            Some(value) => set(self, value),
            None => self,
        }
    }
}

impl<B> Optional for B {}
