//! Lets a member that starts on damaged files return as an empty one would. A disk that was
//! [replaced](crate::membership::replaced) counts as such files.
//!
//! The member runs on an empty disk in memory, the [`standby`], and waits for its
//! [readmission](crate::membership::readmission). The leader sends a snapshot only after its
//! barrier has committed without this member, which proves that the others have all that this
//! member has acknowledged. Only then do the damaged files move into `.damaged`, and new ones take
//! their place.
//!
//! The [member file](member_file) records each step before it is taken:
//!
//! | Step | A start then |
//! |---|---|
//! | None | Finds the damage again, and waits for a new barrier |
//! | `Moving` | Moves the rest of the files |
//! | `Moved` | Creates a log that knows the cluster's instance, so the member never founds one |
//!
//! [`rules`] says when a member must not repair itself.

pub mod home;
pub mod member_file;
pub mod rules;
pub mod standby;
pub mod waiting;
