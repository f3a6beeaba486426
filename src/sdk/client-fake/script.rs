//! The faults that a test plans for a member's calls.

use std::collections::HashMap;
use std::sync::Mutex;

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// A failure that a test injects into one call.
#[derive(Clone, Debug)]
pub enum Fault {
    /// The call fails with this status, and isn't applied.
    Refuse(Status),
    /// The call is applied, and then fails with this status.
    DoneBut(Status),
    /// The call is neither applied nor answered.
    Hang,
    /// The call is applied and answered after this time.
    Slow(std::time::Duration),
}

/// The faults planned for a member, and how many calls of each name it has received.
#[derive(Default)]
pub struct Script {
    pub(crate) faults: Mutex<HashMap<&'static str, Vec<Fault>>>,
    pub(crate) calls: Mutex<HashMap<&'static str, u64>>,
}

impl Script {
    pub(crate) fn next(&self, call: &'static str) -> Option<Fault> {
        *self.calls.lock().unwrap().entry(call).or_default() += 1;
        let mut faults = self.faults.lock().unwrap();
        let queue = faults.get_mut(call)?;
        (!queue.is_empty()).then(|| queue.remove(0))
    }
}

/// Builds a status with a reason in its details, as the real server does.
pub fn status(code: Code, reason: &str) -> Status {
    let details = ErrorDetails::with_error_info(reason, ringfence_proto::ERROR_DOMAIN, HashMap::new());
    Status::with_error_details(code, reason, details)
}

pub fn no_leader() -> Fault {
    Fault::Refuse(status(Code::Unavailable, "NO_LEADER"))
}
