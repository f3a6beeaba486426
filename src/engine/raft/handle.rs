//! The handle of a running Raft instance. The handle's type refers to the state machine, which
//! imports [`crate::types`], so defining the handle there would create an import cycle.

use crate::{state_machine::StateMachine, types::TypeConfig};

/// The handle of this member's raft. Clones share one instance.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;
