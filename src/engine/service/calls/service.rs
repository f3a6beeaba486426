//! The service as one caller sees it, and the sequence of steps that each read goes through.
//!
//! Frequent calls return boxed futures, so that their code is compiled once in this crate, and not
//! again in each protocol's crate.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{FutureExt as _, future::BoxFuture};
use ringfence_core::{
    Command, KeyVersion, OpenSession, Refusal, Request, RequestId, Revision, SessionId, State,
    query::{self, Query, Range, Select, SessionView, Stats},
};

use super::{
    write_effect::Underway,
    writes::{Identified, Write, random_session_id},
};
use crate::{
    access::{
        audit::Audit,
        authorization::{self, Guarded, Lasting, Need, Principal},
        identity::Identities,
        quotas::Bounds,
    },
    errors::{Result, ServiceError},
    member::{Header, Leaving, Member},
    proposer::{Patience, Renewed, Urgency},
    telemetry::{
        callers::Meter,
        trace::{self, TraceSpan},
    },
    watch::{Begin, Filter, Mailbox, Outbox, Watching},
};

/// How fresh an answer must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The answer includes every write that was acknowledged before the read began.
    Linearizable,
    /// The answer comes from the locally applied state, once that state has reached this revision.
    AtLeast(Revision),
    /// The answer comes from the locally applied state at once, even if that lacks writes which
    /// this member has acknowledged. Use it for a past revision that this member has applied.
    Applied,
}

/// This member's service for one caller. [`Callers`](crate::Callers) creates it. Cheap to clone.
///
/// Unless a call says otherwise, it fails like [`Service::write`] if it writes, and like
/// [`Service::fresh`] and [`Service::look`] if it reads.
#[derive(Clone)]
pub struct Service {
    pub(super) shared: Arc<Shared>,
    pub(super) principal: Principal,
    pub(super) meter: Meter,
    /// Requests count against the caller's rate.
    pub(super) counts: bool,
    /// How long the caller's renewals may wait for others.
    pub(super) urgency: Urgency,
    /// The caller's program and address, if the request may need them.
    pub(super) client: Option<Arc<str>>,
}

pub(super) struct Shared {
    pub(super) member: Member,
    pub(super) quotas: Bounds,
    pub(super) audit: Audit,
    pub(super) identities: Identities,
}

impl Service {
    // Writes. Their steps are in `crate::calls::write_path`.

    /// Proposes a write, and waits for its reply. A write with an `id` is applied only once,
    /// however often the client sends it.
    ///
    /// # Errors
    /// The state machine's refusal, or the reason why the write got no reply.
    pub fn write<W: Write>(&self, write: W, id: Option<RequestId>) -> impl Future<Output = Result<W::Reply>> {
        self.write_once(write, id, None)
    }

    /// Writes like [`Service::write`]. If the write has no `id`, this method also sets the
    /// `underway` flag as soon as the write might get applied. The transport uses that flag to keep
    /// the client from sending the write twice.
    pub fn write_once<W: Write>(
        &self,
        write: W,
        id: Option<RequestId>,
        underway: Option<Underway>,
    ) -> impl Future<Output = Result<W::Reply>> {
        self.write_identified(write, Identified { id, write_id: None }, underway)
    }

    /// Writes like [`Service::write_once`], with either kind of id.
    pub fn write_identified<W: Write>(
        &self,
        write: W,
        Identified { id, write_id }: Identified,
        underway: Option<Underway>,
    ) -> impl Future<Output = Result<W::Reply>> {
        let underway = underway.filter(|_| id.is_none() && write_id.is_none());
        let reply = self.submit(Request { id, write_id, ..write.command().into() }, underway);
        reply.map(|reply| W::reply(reply?).ok_or(ServiceError::UnexpectedReply))
    }

    /// Opens a session under a random id. `underway` is as in [`Service::write_once`].
    pub async fn open_session(&self, ttl_ms: u64, owner: String, underway: Option<Underway>) -> Result<SessionId> {
        let id = random_session_id();
        self.submit(Command::OpenSession(OpenSession::new(id, ttl_ms, owner)).into(), underway).await.map(|_| id)
    }

    /// Renews sessions. Returns each session's TTL in milliseconds, or `None` for a session that
    /// isn't alive.
    ///
    /// # Errors
    /// As [`Service::write`]. A session that is attached to a connection can't be renewed through
    /// this call. Otherwise anyone who knows the session's id could keep its locks alive.
    pub fn renew(&self, ids: Vec<SessionId>) -> BoxFuture<'_, Result<Renewed>> {
        match authorization::find_attached(self.member(), &ids) {
            Some(id) => Box::pin(std::future::ready(Err(Refusal::AttachedElsewhere(id).into()))),
            None => self.renew_any_kind(ids, true),
        }
    }

    pub(crate) fn renew_any_kind(&self, ids: Vec<SessionId>, checks_owner: bool) -> BoxFuture<'_, Result<Renewed>> {
        let (member, mut attempts) = (self.member(), 0);
        Box::pin(async move {
            self.taking_part().await?;
            self.note_password_use();
            loop {
                let entered = member.confirm(|| authorization::enter(&member.replica, &self.principal)).await;
                let rules = self.audited(entered)?;
                if rules.enforced && checks_owner {
                    self.audited(authorization::allow_renewal(member, &self.principal, &ids).await)?;
                }
                let renewed = member.proposer.renew_with(ids.clone(), rules.rules, self.urgency).await?;
                let renewed = renewed.map_err(ServiceError::from);
                if !self.should_retry(&renewed, &mut attempts).await? {
                    let ttls_ms = renewed.iter().flatten();
                    self.meter.note_sessions(ids.iter().zip(ttls_ms).filter_map(|(id, ttl_ms)| ttl_ms.map(|_| *id)));
                    return renewed;
                }
            }
        })
    }

    // The steps of a read: count → catch up → authorize → answer → authorize again.

    /// Answers a query, with the header of the state that answered.
    pub async fn read<Q: Query + Guarded + Sync>(&self, query: &Q, fresh: Freshness) -> Result<(Q::Answer, Header)> {
        self.count_key(query);
        self.fresh(fresh).await?;
        self.require(query).await?;
        self.look(query)
    }

    /// Counts a read, and waits until the locally applied state is fresh enough.
    ///
    /// # Errors
    /// [`ServiceError::Read`], [`ServiceError::Apart`], [`ServiceError::Bounded`].
    pub fn fresh(&self, freshness: Freshness) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.count().await?;
            self.member().history.reads.add_one();
            match freshness {
                Freshness::Applied => Ok(()),
                Freshness::AtLeast(revision) => Ok(self.member().reader.at_least(revision).await?),
                Freshness::Linearizable => {
                    let span = self.principal.span();
                    let confirmed = self.member().reader.linearizable().await;
                    span.into_iter().for_each(TraceSpan::record_read);
                    confirmed.map_err(|error| self.member().explain(error))?;
                    self.member().served().await
                }
            }
        })
    }

    /// Catches up if a leader answers soon, and returns whether it did.
    ///
    /// # Errors
    /// [`ServiceError::Apart`].
    pub async fn try_to_catch_up(&self) -> Result<bool> {
        /// Longer than an election, but short enough for a person who waits.
        const LEADER_PATIENCE: Duration = Duration::from_secs(2);
        self.taking_part().await?;
        Ok(matches!(tokio::time::timeout(LEADER_PATIENCE, self.member().catch_up()).await, Ok(Ok(()))))
    }

    /// Answers a query from the locally applied state.
    ///
    /// # Errors
    /// The query's refusal, [`ServiceError::Forbidden`].
    pub fn look<Q: Query + Guarded>(&self, query: &Q) -> Result<(Q::Answer, Header)> {
        self.check_locally(query)?;
        let answer = self.member().read(query)?;
        // Check again, against rules that are as new as the answer.
        self.check_locally(query).map(|()| answer)
    }

    /// Like [`Service::look`], for a stream that began while the caller's token was valid.
    pub(crate) fn look_again<Q: Query + Guarded>(&self, query: &Q) -> Result<(Q::Answer, Header)> {
        let (member, principal) = (self.member(), &self.principal);
        let answer = member.read(query);
        if self.audited(authorization::enter(&member.replica, principal))?.enforced {
            self.audited(principal.authorize_despite_expiry(&member.replica, &query.needs()))?;
        }
        Ok(answer?)
    }

    /// Reads a session with its keys. The caller must be allowed to read all of those keys.
    pub async fn session(&self, id: SessionId, freshness: Freshness) -> Result<(SessionView, Header)> {
        self.fresh(freshness).await?;
        Ok(self.audited(
            self.member().confirm(|| authorization::read_session(self.member(), &self.principal, id)).await,
        )??)
    }

    /// Returns the whole state, for a backup.
    pub async fn whole_state(&self) -> Result<(State, Header)> {
        let fresh = self.fresh(Freshness::Linearizable);
        #[cfg(madsim)]
        ringfence_probes::plant!(BackupOfTheStale => let fresh = async { Ok(()) }.boxed());
        fresh.await?;
        self.state_for_admin().await
    }

    /// Returns the locally applied state, which may lack acknowledged writes. A member that doesn't
    /// take part in the cluster refuses, so that a member with an empty disk never produces an
    /// empty backup.
    pub async fn applied_state(&self) -> Result<(State, Header)> {
        self.fresh(Freshness::AtLeast(0)).await?;
        self.state_for_admin().await
    }

    async fn state_for_admin(&self) -> Result<(State, Header)> {
        self.administer().await?;
        let (_, state) = self.member().replica.state();
        let header = self.header_at(state.read(&Stats)?.revision);
        Ok((state, header))
    }

    // Watches. Protocols open them through `crate::streams`.

    pub fn outbox(&self) -> Outbox {
        self.member().hub.outbox()
    }

    /// Returns the newest revision that this member has applied or acknowledged.
    pub async fn own_revision(&self) -> Result<Revision> {
        self.taking_part().await?;
        Ok(self.member().reader.own_revision().await?)
    }

    /// Waits until this member has applied and published the writes that it has acknowledged. A new
    /// watch then begins after those writes, and a progress report includes them.
    pub async fn await_own_writes(&self) -> Result<()> {
        Ok(self.member().reader.own_writes_published().await?)
    }

    /// Waits until the watches have all that a read on this member may have shown. That takes at
    /// most the rest of one entry.
    pub fn finish_publishing(&self) {
        self.member().replica.between_entries(|_, _| ());
    }

    /// Starts a watch. The watch ends if the access rules later forbid the caller to read its keys.
    pub(crate) async fn watch(&self, filter: Filter, begin: Begin, mailbox: &Mailbox, number: u64) -> Result<Watching> {
        let (member, need) = (self.member(), Need::Read(filter.span.clone()));
        self.count_key(&need);
        member.taking_part().await?;
        self.require(&need).await?;
        let place = (self.count_watch()?, self.meter.open_watch());
        let mut right = Lasting::new(member, &self.principal, need);
        Ok(Watching::begin(&member.hub, filter, begin, mailbox, number).while_allowed(move || {
            let _held_until_the_watch_ends = &place;
            right.check().is_ok()
        }))
    }

    /// Reconstructs the changes that were made at the newest compacted revision, so that a watch
    /// that has missed only that revision can continue. Puts come first, without their keys'
    /// previous versions.
    ///
    /// Returns `None` if a later revision has been compacted since, if the changes don't fit into
    /// one answer, or if the watch wants deletions that this member can't know: a snapshot doesn't
    /// have those of its compacted revision.
    pub async fn remains(&self, compacted: Revision, wanted: &Filter) -> Option<Vec<KeyVersion>> {
        // The hub learns of a compaction slightly later than watches can see it.
        self.finish_publishing();
        let deletions = if wanted.no_delete { None } else { Some(self.member().hub.deletions(compacted)?) };
        let filter = query::Filter { mod_revision: (compacted, compacted), ..query::Filter::default() };
        let range = Range { revision: compacted, filter, ..Range::new(Select::Span(wanted.span.clone())) };
        let (found, _) = self.read_range(range, Freshness::Applied).await.ok().filter(|(found, _)| !found.more)?;
        let puts = found.keys.into_iter().filter(|_| !wanted.no_put);
        let deleted = deletions.iter().flat_map(|change| &change.events).filter(|event| wanted.passes(event));
        Some(puts.chain(deleted.map(ringfence_core::Event::version)).collect())
    }

    // Permissions.

    /// Checks that the caller may administer the cluster.
    pub async fn administer(&self) -> Result<()> {
        self.require(&Need::Admin).await
    }

    /// Checks that the caller has a permission. Before refusing, catches up with the cluster and
    /// checks again. A refusal is recorded in the audit trail.
    pub async fn require(&self, request: &(dyn Guarded + Sync)) -> Result<()> {
        self.audited(self.member().confirm(|| authorization::check(self.member(), &self.principal, request)).await)
    }

    /// Checks a permission against the locally applied state.
    pub(crate) fn check_locally(&self, request: &dyn Guarded) -> Result<()> {
        self.audited(authorization::check(self.member(), &self.principal, request))
    }

    pub(crate) fn audited<T>(&self, checked: Result<T>) -> Result<T> {
        checked.inspect_err(|error| self.audit().record_refusal(&self.principal, error))
    }

    // Accessors for the caller and the member.

    /// The counters of the caller's load. A protocol adds its requests and their bytes.
    pub fn meter(&self) -> &Meter {
        &self.meter
    }

    pub(super) fn is_counted(&self) -> bool {
        self.counts
    }

    /// Returns a service whose renewals don't wait for the renewal window. It is for a caller that
    /// waits for each answer, because that caller may have further leases to renew.
    #[must_use]
    pub fn renewing_promptly(&self) -> Self {
        Self { urgency: Urgency::Prompt, ..self.clone() }
    }

    /// Returns a service whose requests don't count against the caller's rate. It is for a protocol
    /// that calls [`Service::count_request`] itself, because it combines its clients' requests.
    #[must_use]
    pub fn uncounted(&self) -> Self {
        Self { counts: false, ..self.clone() }
    }

    /// Counts one request against the caller's rate.
    pub fn count_request(&self) -> Result<()> {
        self.note_password_use();
        if self.counts { self.quotas().request(&self.member().replica, &self.principal) } else { Ok(()) }
    }

    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Starts the span of a request, from its `traceparent` header and its arrival time.
    pub fn span(&self, header: Option<&str>, arrived: Instant) -> Option<TraceSpan> {
        trace::request_span(header, arrived, self.audit().0.is_some())
    }

    /// Returns the header for an answer that was read at this revision.
    pub fn header_at(&self, revision: Revision) -> Header {
        self.member().header_at(revision)
    }

    /// Returns a header with the locally applied revision, or with `at_least` if that is higher.
    pub fn header(&self, at_least: Revision) -> Header {
        self.header_at(self.member().replica.revision().max(at_least))
    }

    /// Waits briefly until this member takes part in the cluster.
    pub async fn taking_part(&self) -> Result<()> {
        self.member().taking_part().await
    }

    /// Resolves when this member stops, or has lacked its quorum beyond the patience of the call
    /// that runs now. Streams of changes must end then.
    pub fn leaving(&self) -> BoxFuture<'static, Leaving> {
        self.leaving_after(Patience::current(), Duration::ZERO)
    }

    /// Like [`Service::leaving`], but with this patience. Clients that may never reopen a stream
    /// also sit out a lasting outage, for `at_least`.
    pub fn leaving_after(&self, patience: Patience, at_least: Duration) -> BoxFuture<'static, Leaving> {
        let shared = self.shared.clone();
        Box::pin(async move { shared.member.leaving_after(patience, at_least).await })
    }

    /// The cluster's feature level, as far as this member has applied the log.
    pub fn level(&self) -> u32 {
        self.member().replica.level()
    }

    pub fn is_stopping(&self) -> bool {
        self.member().stopping.is_stopping()
    }

    /// Resolves when this member stops. Use it for streams that can continue without a quorum.
    pub fn stopping(&self) -> BoxFuture<'static, ()> {
        let stopping = self.member().stopping.clone();
        Box::pin(async move { stopping.wait().await })
    }

    pub(crate) fn member(&self) -> &Member {
        &self.shared.member
    }

    pub(crate) fn quotas(&self) -> &Bounds {
        &self.shared.quotas
    }

    pub(crate) fn audit(&self) -> &Audit {
        &self.shared.audit
    }

    pub(crate) fn identities(&self) -> &Identities {
        &self.shared.identities
    }
}
