//! Answers queries. Nothing here changes the state.

pub(crate) mod answers;
pub mod inspect;
pub mod past;
pub(crate) mod range;
