//! Saga steps that call services over HTTP, for `ringfence saga work`.
//!
//! `file` reads a [`Definition`] from TOML, and `saga` turns the definition into a
//! [`Saga`](ringfence_patterns::Saga). The saga's context is a [`Caller`], which builds each
//! request from the step's `target` and `template`. `answer` decides whether the step is done,
//! pending, refused or to be retried. `docs/patterns/sagas-over-http.md` describes the protocol.

mod answer;
mod caller;
mod definition;
mod fields;
mod file;
mod metrics;
mod saga;
mod secrets;
mod target;
mod template;

pub use answer::Setback;
pub use caller::Caller;
pub use definition::Definition;
pub use metrics::Metrics;
pub use template::Data;
