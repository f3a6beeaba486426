//! Describes a session whose client gave no description, by the client's program and address.
//!
//! The state takes a second `OpenSession` for a retry only if it has the same description. So a
//! retry from another address adopts the description of the first attempt.

use ringfence_core::{Command, Refusal, Reply, Request};

use super::service::Service;
use crate::ended::NAMELESS;

impl Service {
    /// Fills in the description, if the request opens a session without one.
    pub(super) fn describe_nameless(&self, request: &mut Request) {
        let Command::OpenSession(opened) = &mut request.command else { return };
        if !opened.owner.is_empty() {
            return;
        }
        let (_, state) = self.member().replica.state();
        match (state.session_ref(opened.id), self.client()) {
            (Some(first), _) if first.owner.starts_with(NAMELESS) => first.owner.clone_into(&mut opened.owner),
            (None, Some(client)) => opened.owner = format!("{NAMELESS} {client}"),
            _ => {}
        }
    }
}

/// Whether the request may be a retry whose first attempt this member hadn't applied yet.
pub(super) fn may_be_retry(request: &Request, reply: &Result<Reply, Refusal>) -> bool {
    matches!(&request.command, Command::OpenSession(opened) if opened.owner.is_empty())
        && matches!(reply, Err(Refusal::SessionExists(_)))
}

#[cfg(test)]
mod tests {
    use ringfence_core::{OpenSession, SessionId, levels::LEVEL_NEWEST};

    use super::*;
    use crate::fake::{open, service_at};

    #[tokio::test(start_paused = true)]
    async fn a_retry_succeeds_from_any_address() {
        let (cluster, service) = service_at(LEVEL_NEWEST);
        let from = async |address: &str, id| service.for_client(Some(address.into())).write(open(id, 9000), None).await;
        let owner = |id| service.member().replica.state().1.session_ref(SessionId(id)).unwrap().owner.to_owned();
        // Neither attempt finds the other's session before it is proposed.
        tokio::try_join!(from("at a", 1), from("at b", 1)).unwrap();
        from("at c", 1).await.unwrap();
        assert_eq!(owner(1), "gRPC client at a");

        cluster.apply([Command::OpenSession(OpenSession::new(SessionId(2), 9000, "named"))]);
        assert_eq!(from("at a", 2).await, Err(Refusal::SessionExists(SessionId(2)).into()));
    }
}
