//! Decides which cluster this member belongs to, and whether it may take part in it.

pub mod comparison;
pub mod foreign_history;
pub mod founding;
#[cfg(madsim)]
pub mod mistakes;
pub mod participation;
pub mod parts;
pub mod readmission;
mod repaired;
pub mod replaced;
pub mod restored;
pub mod sender_check;
pub mod unsafe_founding;
