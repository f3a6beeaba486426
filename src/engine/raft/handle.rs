//! The handle of a running raft. It names the state machine, which itself needs [`crate::types`].

use crate::{state_machine::StateMachine, types::TypeConfig};

/// The handle of this member's raft. Clones share one instance.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;
