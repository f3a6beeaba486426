//! Finds the leader, and the cluster that each member belongs to.
//!
//! A client moves to another cluster only if that cluster has a leader and no member of the
//! client's current cluster answers. This happens after a restore. The client then renews its
//! sessions at once, so that lock holders learn whether their locks exist in the new cluster.
//!
//! A new client has nothing to lose, so it also leaves members that answer but have no leader.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_proto::v1::{self, Consistency};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    binding::Origin,
    dispatcher::Dispatcher,
    error::Error,
    panics::caught,
    router::Toward,
    verdict::{Trouble, Verdict},
};
use crate::wire::{Address, HasHeader, NO_ANSWER};

/// The shortest time between two searches for the leader.
const REFRESH_PAUSE: Duration = Duration::from_millis(200);
/// How long a member may take to describe its cluster.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the search for the leader waits for one member before it also asks the next.
/// Overlapping the requests keeps the timeouts of dead members from adding up.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
/// How long `survey` waits for each member's answer. A member that stays silent this long doesn't
/// keep the client from moving to another cluster.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// For this long after a member's last answer, the client assumes that the same cluster is still at
/// that address.
const IDENTITY_AGE_MAX: Duration = Duration::from_secs(1);

impl Dispatcher {
    /// Records a response for a caller. Fails like [`Self::identify`].
    pub(crate) async fn heard(
        self: &Arc<Self>,
        address: &Address,
        header: Option<v1::ResponseHeader>,
    ) -> Result<Origin, Trouble> {
        let origin = self.identify(address, header).await?;
        if let Some(header) = header {
            self.deliver(&header);
            if header.revision < self.known().revision {
                self.suspect_rollback(address);
            }
        }
        Ok(origin)
    }

    /// Records which cluster a response comes from. Fails if that is another cluster, unless the
    /// client moves to it.
    pub(super) async fn identify(
        self: &Arc<Self>,
        address: &Address,
        header: Option<v1::ResponseHeader>,
    ) -> Result<Origin, Trouble> {
        let mut origin = self.note(address, header.as_ref());
        if origin.is_foreign() {
            Box::pin(self.survey()).await;
            origin = self.note(address, header.as_ref());
        }
        if origin.is_foreign() {
            return Err(foreign());
        }
        if header.is_some_and(|header| self.knows_no_leader_of(header.term)) {
            self.refresh_soon();
        }
        Ok(origin)
    }

    /// Checks that the client may send a request to this member. If the member's last answer came
    /// from another cluster, this first surveys all members. The check fails if the member is still
    /// outside the client's cluster afterwards.
    pub(crate) async fn admit(&self, address: &Address) -> Result<(), Trouble> {
        if self.is_foreign(address) {
            Box::pin(self.survey()).await;
        }
        if self.is_foreign(address) { Err(foreign()) } else { Ok(()) }
    }

    /// Turns a refusal from another cluster into a failed attempt. Refusals carry no header, so
    /// this asks the member which cluster it belongs to. If the member doesn't answer, the refusal
    /// is kept.
    pub(crate) async fn verified(self: &Arc<Self>, address: &Address, verdict: Verdict) -> Verdict {
        let is_doubtful = match &verdict {
            Verdict::Final(Error::SessionLost { .. } | Error::NotHeld { .. }) => true,
            Verdict::Final(Error::LockHeld { .. } | Error::Compacted { .. } | Error::Refused { .. }) => {
                !self.answered_within(address, IDENTITY_AGE_MAX)
            }
            _ => false,
        };
        if is_doubtful
            && self.is_bound()
            && let Ok(answer) = self.ask_members(address, Consistency::Stale, ANSWER_TIMEOUT).await
            && let Err(trouble) = self.identify(address, answer.header).await
        {
            return Verdict::NotDone(trouble);
        }
        verdict
    }

    /// Asks all members at once. Moves the client to another cluster if that cluster has a leader
    /// and no member of the client's current cluster answers. Returns true if one does.
    pub(super) async fn survey(&self) -> bool {
        let known = self.known();
        let ask = |address: Address| async move {
            let answer = self.ask_members(&address, Consistency::Stale, SURVEY_TIMEOUT).await;
            (address, answer)
        };
        let mut answers: FuturesUnordered<_> = self.addresses().into_iter().map(ask).collect();
        let mut successor = None;
        while let Some((address, answer)) = answers.next().await {
            let Ok(answer) = answer else { continue };
            let may_succeed = match self.note(&address, answer.header()) {
                Origin::Own if answer.leader != 0 || self.is_settled() => {
                    self.learn(answer);
                    return true;
                }
                Origin::Own | Origin::Unproven => false,
                Origin::OtherInstance => true,
                // Move to a cluster with a different name only if that cluster has replaced the
                // client's own at this address. A stray endpoint, such as a test cluster's, must
                // never attract the client.
                Origin::OtherName => self.was_own(&address) || !self.is_settled(),
            };
            if may_succeed && answer.leader != 0 {
                successor.get_or_insert((address, answer));
            }
        }
        if let Some((address, answer)) = successor
            && answer.header().is_some_and(|header| self.move_to(header, known))
        {
            if self.moves() > 0 {
                tracing::warn!(%address, "the cluster was restored or founded again; the client now uses the new one");
            }
            self.learn(answer);
        }
        false
    }

    /// Looks for the leader in the background, unless a search is running or has just ended.
    pub(crate) fn refresh_soon(self: &Arc<Self>) {
        let local = self.local();
        {
            let mut refresh = local.refresh.lock();
            let recent = refresh.last.is_some_and(|last| last + REFRESH_PAUSE > Instant::now());
            if refresh.running || recent {
                return;
            }
            refresh.running = true;
        }
        let dispatcher = Arc::clone(self);
        tokio::spawn(async move {
            let _ = caught(dispatcher.find_leader()).await;
            let mut refresh = local.refresh.lock();
            refresh.running = false;
            refresh.last = Some(Instant::now());
        });
    }

    /// Waits for the member list, if the client knows only one address. Cancel safe.
    pub(crate) async fn learn_members(&self, deadline: Instant) {
        if self.lacks_members() {
            let _ = timeout(deadline.saturating_duration_since(Instant::now()), self.find_leader()).await;
        }
    }

    /// Asks one member after another, with overlapping requests, until one knows the leader.
    async fn find_leader(&self) {
        let (mut tried, mut answers) = (Vec::new(), FuturesUnordered::new());
        loop {
            let skipped = || self.addresses().into_iter().find(|address| !tried.contains(address));
            let next = self.pick(Toward::Home, &tried).or_else(skipped);
            let has_more = next.is_some();
            if let Some(address) = next {
                tried.push(address.clone());
                answers.push(async move {
                    let answer = self.probe(&address, Consistency::Stale, ANSWER_TIMEOUT).await;
                    answer.inspect_err(|_| self.rest(&address)).is_ok_and(|knows_leader| knows_leader == Some(true))
                });
            }
            tokio::select! {
                biased;
                knows_leader = answers.next() => if knows_leader != Some(false) {
                    return;
                },
                () = sleep(HEDGE_DELAY), if has_more => {}
            }
        }
    }

    /// Asks a member about its cluster, and notes the result. Returns whether the member knows a
    /// leader, or `None` if the member belongs to another cluster.
    pub(super) async fn probe(
        &self,
        address: &Address,
        consistency: Consistency,
        time: Duration,
    ) -> Result<Option<bool>, Status> {
        let (known, sent) = (self.known(), Instant::now());
        let answer = self.ask_members(address, consistency, time).await;
        let answer = answer.inspect_err(|_| self.unanswered(address, sent))?;
        let origin = self.note(address, answer.header());
        if (consistency, origin) == (Consistency::Linearizable, Origin::Own)
            && let Some(header) = answer.header().filter(|header| header.revision < known.revision)
        {
            self.went_back(header, known);
        }
        Ok((!origin.is_foreign()).then(|| self.learn(answer)))
    }

    /// Asks a member for its member list and the leader.
    pub(super) async fn ask_members(
        &self,
        address: &Address,
        consistency: Consistency,
        time: Duration,
    ) -> Result<v1::ClusterMembersResponse, Status> {
        let request = v1::ClusterMembersRequest { consistency: consistency.into() };
        let member = self.member(address);
        let answer = member.progress.unless_silent(time, member.ask(request, time)).await;
        answer.unwrap_or_else(|| Err(Status::deadline_exceeded(NO_ANSWER)))
    }
}

pub(super) fn foreign() -> Trouble {
    Trouble::unreached("the member belongs to a different cluster than this client")
}
