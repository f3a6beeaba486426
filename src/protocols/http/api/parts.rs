//! The parts that all routes share.

use std::sync::{Arc, LazyLock};

use ringfence_service::{Service, members::Members};
use serde_json::Value;

use crate::{
    browse::{locks::ReusedLocks, sessions::ReusedSessions},
    overview::Overview,
};

/// The parts that all routes share. Clones share their state.
#[derive(Clone)]
pub struct Frontend {
    pub(super) service: Service,
    pub(super) members: Members,
    pub(super) overview: Arc<Overview>,
    pub(super) locks: Arc<ReusedLocks>,
    pub(super) sessions: Arc<ReusedSessions>,
    /// The OpenAPI description of all routes.
    pub(super) description: &'static LazyLock<Value>,
}
