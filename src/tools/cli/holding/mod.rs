//! Asks for a claim, waits for its grant, and holds it while a command runs.

pub mod campaign;
pub mod claim_request;
pub mod hold;
pub mod waiting;
