//! Tells a caller what fills the state. A prefix is data, so only its readers learn it.

use ringfence_core::Span;
use ringfence_proto::{problems, v1};
use ringfence_replica::wall_ms;

use super::service::Service;
use crate::{access::authorization::Need, proposer::WriteError};

impl Service {
    /// Names the largest prefix in a sentence without its full stop, if the caller may read it.
    pub async fn largest_prefix(&self) -> Option<String> {
        let member = self.member();
        let largest = member.largest_prefix.get(&member.replica).await?;
        let name = String::from_utf8_lossy(&largest.prefix).into_owned();
        let keys = if largest.keys == 1 { "1 key".to_owned() } else { format!("{} keys", largest.keys) };
        let may_read = self.is_allowed(&Need::Read(Span::Prefix(largest.prefix.into())));
        may_read.then(|| format!("The largest prefix is {name:?}, with {keys}"))
    }

    /// Adds the alarm that names the largest prefix to each member whose state is nearly full.
    pub async fn add_state_alarms(&self, statuses: &mut [v1::MemberStatus]) {
        if !statuses.iter().any(problems::is_nearly_full) {
            return;
        }
        let Some(message) = self.largest_prefix().await else { return };
        let alarm = v1::Alarm { kind: problems::STATE_FULL.to_owned(), message, since_wall_ms: wall_ms() };
        for status in statuses.iter_mut().filter(|status| problems::is_nearly_full(status)) {
            status.alarms.push(alarm.clone());
        }
    }

    pub(super) async fn explain_write(&self, error: WriteError) -> WriteError {
        let WriteError::StateFull { limit, actual, .. } = error else { return error };
        WriteError::StateFull { limit, actual, largest: Box::pin(self.largest_prefix()).await.map(Into::into) }
    }
}
