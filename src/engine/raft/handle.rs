//! The handle of a running raft. It has its own module because it refers to the state machine,
//! which imports [`crate::types`].

use crate::{state_machine::StateMachine, types::TypeConfig};

/// The handle of this member's raft. Clones share one instance.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;
