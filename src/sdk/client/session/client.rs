//! The client and its builder. The client's methods for keys, locks and other features are in `api`
//! and `recipes`.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use ringfence_proto::v1;
use tokio::{sync::mpsc, time::Instant};

use super::{
    cleanup::{self, Cleanup, CleanupGuard},
    commands::{self, CommandSender, RenewerCommand},
    fence::{Fence, FenceClaim},
    renewer::Renewer,
    windows::Writers,
};
use crate::{
    call::{
        Answer, Dispatcher, Error, Failure, Freshness, PerRuntime, Plan, Pulse, Result, RetryPolicy, Revision, Safety,
    },
    wire::{Credentials, Dialer, TlsOptions, Traces, UnaryRequest},
};

/// The client ports of the local cluster.
pub const LOCAL_ENDPOINTS: [&str; 3] = ["http://127.0.0.1:7601", "http://127.0.0.1:7602", "http://127.0.0.1:7603"];

/// The time for a call, unless the application sets one.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);

/// Settings of a client.
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    deadline: Option<Duration>,
    connect_timeout: Duration,
    retry: RetryPolicy,
    tls: Option<TlsOptions>,
    credentials: Option<Credentials>,
    traces: Traces,
    renewals: Renewals,
    max_blocking: Option<Duration>,
    numbers_writes: bool,
    fence: Vec<FenceClaim>,
}

/// Where a client renews and closes its sessions.
#[derive(Clone, Copy, Debug)]
enum Renewals {
    OnThread,
    OnRuntime,
}

impl Renewals {
    fn spawn(self, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        #[cfg(not(madsim))]
        if matches!(self, Self::OnThread) {
            let failed = |error| Error::Unavailable { message: format!("the client can't start its thread: {error}") };
            return super::thread::spawn(task).map_err(failed);
        }
        tokio::spawn(task);
        Ok(())
    }
}

impl ClientBuilder {
    /// The total time for a call, including its retries. By default it is 10 s, and longer while a
    /// transfer progresses. Waits for a lock have their own limit.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// The time for connecting, and again for the TLS handshake. 2 s by default. The first lookup
    /// of a name doesn't count.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Replaces the endpoints by this one. Only for the `ringfence` command.
    #[doc(hidden)]
    pub fn only_at(mut self, endpoint: String) -> Self {
        self.endpoints = vec![endpoint];
        self
    }

    /// Refuses each write unless these claims hold. Only for the `ringfence` command.
    #[doc(hidden)]
    pub fn fence(mut self, claims: Vec<FenceClaim>) -> Self {
        self.fence = claims;
        self
    }

    /// How failed calls are repeated.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.retry = policy;
        self
    }

    /// Uses TLS for all connections. Endpoints may then be written `https://host:port`,
    /// `http://host:port` or `host:port`. All three forms use TLS.
    pub fn tls(mut self, options: TlsOptions) -> Self {
        self.tls = Some(options);
        self
    }

    /// Sends a token with each call, for clusters that enforce roles. A client certificate also
    /// identifies the client.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Adds the servers' spans to the caller's trace. The client calls `current` in the calling
    /// task. `current` must return the value of a `traceparent` header (W3C Trace Context), or
    /// `None`. With the OpenTelemetry crates, return the value that `TraceContextPropagator`
    /// injects for the current context.
    pub fn traceparent(mut self, current: impl Fn() -> Option<String> + Send + Sync + 'static) -> Self {
        self.traces = Traces::new(current);
        self
    }

    /// How long a holder may block before it counts as hung; six TTLs by default. The client then
    /// stops renewing its session, which expires. `Duration::MAX` means no limit.
    pub fn max_blocking(mut self, limit: Duration) -> Self {
        self.max_blocking = Some(limit);
        self
    }

    /// Whether the writes of [`Client::kv`] get numbers, so that the client can repeat them after a
    /// lost answer. That is the default, and costs a session. Without numbers, a write whose member
    /// dies ends with [`Error::Unknown`].
    pub fn numbered_writes(mut self, numbered: bool) -> Self {
        self.numbers_writes = numbered;
        self
    }

    /// Starts no thread, and renews leases on the tokio runtime that calls `build`. A blocking call
    /// on that runtime can then cost a lease, and the client opens no session after its shutdown.
    pub fn without_lease_thread(mut self) -> Self {
        self.renewals = Renewals::OnRuntime;
        self
    }

    /// Makes the client. The client connects only when it needs to, so this succeeds even if no
    /// member can be reached. The client works in any tokio runtime, and in several at once.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid endpoint, for unusable TLS or password files, and
    /// for `https://` without TLS. [`Error::Unavailable`] if the system refuses a thread.
    pub fn build(self) -> Result<Client> {
        let credentials = self.credentials.map(Credentials::for_new_client);
        let dialer = Dialer::new(self.connect_timeout, self.tls, credentials, self.traces);
        let dialer = dialer.map_err(|message| Error::InvalidArgument { message })?;
        let dispatcher = Arc::new(Dispatcher::new(&self.endpoints, dialer, self.retry)?);
        let (cleanups, cleanups_due) = mpsc::unbounded_channel();
        let (commands, commands_due) = commands::channel();
        let renewer = Renewer::new(dispatcher.clone(), commands_due, cleanups.downgrade(), self.max_blocking);
        self.renewals.spawn(cleanup::run(dispatcher.clone(), cleanups_due))?;
        self.renewals.spawn(renewer.run())?;
        if let Some(task) = dispatcher.login_task() {
            self.renewals.spawn(task)?;
        }
        let home = dispatcher.pulse();
        let process = matches!(self.renewals, Renewals::OnThread).then(std::process::id);
        let (writers, level) = (self.numbers_writes.then(PerRuntime::new), AtomicU32::new(0));
        let fence = Fence::of(self.fence);
        Ok(Client {
            shared: Arc::new(Shared { dispatcher, cleanups, commands, writers, home, process, level, fence }),
            deadline: self.deadline,
            freshness: Freshness::Linearizable,
        })
    }
}

/// A client of one cluster. Cheap to clone: clones share connections and routing state.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
    deadline: Option<Duration>,
    freshness: Freshness,
}

/// The state that a client's clones share. When the last clone is dropped, the background tasks
/// end.
#[derive(Debug)]
struct Shared {
    dispatcher: Arc<Dispatcher>,
    cleanups: mpsc::UnboundedSender<Cleanup>,
    commands: CommandSender,
    /// `None` if plain writes get no numbers.
    writers: Option<PerRuntime<Writers>>,
    /// The pulse of the runtime in which the client was built.
    home: Weak<Pulse>,
    /// The process whose thread renews the leases, if a thread does.
    process: Option<u32>,
    /// The highest feature level that the cluster is known to have. It never decreases.
    level: AtomicU32,
    fence: Option<Fence>,
}

impl Client {
    /// Connects with default settings, and returns once a member has answered. Endpoints are
    /// `http://host:port` or `host:port`. One endpoint is enough, because the client discovers the
    /// other members.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example() -> Result<()> {
    /// let client = Client::connect(["db1:7601", "db2:7601"]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid endpoint, [`Error::Unavailable`] if no member
    /// answers within the connect timeout.
    pub async fn connect<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Result<Self> {
        let builder = Self::builder(endpoints);
        let first = builder.connect_timeout;
        let client = builder.build()?;
        client.dispatcher().looked_up(client.out_of_time()).await;
        client.with_deadline(first).ask_members(v1::Consistency::Stale.into()).await?;
        Ok(client)
    }

    /// Returns a builder for a client with custom settings.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example() -> Result<()> {
    /// let client = Client::builder(["https://db1:7601"])
    ///     .tls(TlsOptions::new().ca_file("ca.pem"))
    ///     .credentials(Credentials::token_file("/run/secrets/ringfence"))
    ///     .build()?;
    /// # Ok(()) }
    /// ```
    pub fn builder<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> ClientBuilder {
        ClientBuilder {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            deadline: None,
            connect_timeout: Duration::from_secs(2),
            retry: RetryPolicy::default(),
            tls: None,
            credentials: None,
            traces: Traces::default(),
            renewals: Renewals::OnThread,
            max_blocking: None,
            numbers_writes: true,
            fence: Vec::new(),
        }
    }

    /// The same client with another deadline for its calls.
    pub fn with_deadline(&self, deadline: Duration) -> Client {
        Client { deadline: Some(deadline), ..self.clone() }
    }

    /// Returns a copy of the client whose reads have this freshness. Use it to read locks,
    /// elections, sessions, members and histories without a quorum. Key reads set their freshness
    /// in [`GetOptions`](crate::GetOptions).
    pub fn with_freshness(&self, freshness: Freshness) -> Client {
        Client { freshness, ..self.clone() }
    }

    pub(crate) fn consistency(&self) -> (i32, Revision) {
        self.freshness.consistency()
    }

    pub(crate) fn dispatcher(&self) -> &Arc<Dispatcher> {
        &self.shared.dispatcher
    }

    /// How often the client has moved to another cluster, as after a restore. The client moves when
    /// no member of its cluster answers, and a different cluster that has a leader answers at the
    /// same addresses.
    pub fn cluster_changes(&self) -> u64 {
        self.shared.dispatcher.moves()
    }

    /// The instance id of the client's cluster, once a member has sent it. Only for the `ringfence`
    /// command.
    #[doc(hidden)]
    pub fn cluster_instance(&self) -> Option<u64> {
        self.shared.dispatcher.instance()
    }

    /// The deadline of a call that starts now.
    pub(crate) fn out_of_time(&self) -> Instant {
        Instant::now() + self.deadline.unwrap_or(DEADLINE_DEFAULT)
    }

    pub(crate) fn read(&self, what: &'static str) -> Plan {
        Plan { is_firm: self.deadline.is_some(), ..Plan::read(what, self.out_of_time()) }
    }

    pub(crate) fn write(&self, what: &'static str, safety: Safety) -> Plan {
        Plan { is_firm: self.deadline.is_some(), ..Plan::write(what, safety, self.out_of_time()) }
    }

    pub(crate) fn fence(&self) -> Option<&Fence> {
        self.shared.fence.as_ref()
    }

    pub(crate) async fn call<Q: UnaryRequest>(&self, plan: Plan, request: Q) -> Result<Answer<Q::Answer>, Failure> {
        if let Some(fence) = self.fence().filter(|fence| fence.covers::<Q>(&plan)) {
            Box::pin(fence.check(self.dispatcher(), self.read("validate")))
                .await
                .map_err(|error| Failure { error, repeated: false })?;
        }
        self.shared.dispatcher.call(plan, |_| request.clone()).await
    }

    /// Fetches the member list, and updates the client's routing state and feature level from it.
    pub(crate) async fn ask_members(&self, consistency: i32) -> Result<v1::ClusterMembersResponse> {
        let request = v1::ClusterMembersRequest { consistency };
        let answer = self.call(self.read("cluster members"), request).await?.body;
        self.shared.dispatcher.learn(answer.clone());
        self.shared.level.fetch_max(answer.level, Ordering::Relaxed);
        Ok(answer)
    }

    /// Refuses a request that needs a higher feature level than the cluster has. Older members
    /// would ignore the fields that they don't know, and so do something other than what the caller
    /// asked for.
    ///
    /// # Errors
    /// [`Error::Refused`] with the reason `LEVEL_TOO_LOW`, or the error from reading the level.
    pub(crate) async fn require_level(&self, needed: u32) -> Result<()> {
        if needed <= self.shared.level.load(Ordering::Relaxed) {
            return Ok(());
        }
        let level = self.ask_members(v1::Consistency::Linearizable.into()).await?.level;
        if needed <= level {
            return Ok(());
        }
        let message = format!(
            "this needs feature level {needed}, which the cluster doesn't have yet: the level rises when all \
             members run a version that knows it; nothing was done"
        );
        let metadata =
            BTreeMap::from([("limit".to_owned(), level.to_string()), ("actual".to_owned(), needed.to_string())]);
        Err(Error::Refused { reason: "LEVEL_TOO_LOW".to_owned(), message, metadata })
    }

    /// Waits until the client has sent the releases of all sessions, locks and waits that were
    /// dropped so far, and closes the sessions that number its writes. Call this before the program
    /// exits; otherwise those sessions and claims may remain until their TTL expires. During an
    /// outage, the call takes up to a minute. Cancel safe.
    pub async fn flush(&self) {
        if !self.is_forked() {
            tokio::join!(self.close_write_sessions(), self.flush_cleanups());
        }
    }

    /// Waits until all cleanups so far have had their first attempt. Cancel safe.
    pub(crate) async fn flush_cleanups(&self) {
        if self.is_forked() {
            return;
        }
        let (done, mut flushed) = mpsc::unbounded_channel();
        drop(self.clean_up_later(Cleanup::Flush(done)));
        flushed.recv().await;
    }

    /// Returns a guard that queues `cleanup` when the guard is dropped.
    pub(crate) fn clean_up_later(&self, cleanup: Cleanup) -> CleanupGuard {
        CleanupGuard::new(self.shared.cleanups.clone(), cleanup)
    }

    /// The sessions for the plain writes of the caller's runtime, unless those get no numbers.
    pub(super) fn writers(&self) -> Option<Arc<Writers>> {
        Some(self.shared.writers.as_ref()?.current(Writers::default))
    }

    pub(super) fn all_writers(&self) -> Vec<Arc<Writers>> {
        self.shared.writers.as_ref().map(|writers| writers.all()).unwrap_or_default()
    }

    pub(super) fn send_to_renewer(&self, command: RenewerCommand) {
        self.shared.commands.send(command);
    }

    /// Refuses to open a session that nothing would renew.
    pub(super) fn require_renewer(&self) -> Result<()> {
        if self.is_forked() {
            let message = "this client was built before a fork, and its thread for leases stayed in the parent; \
                           build the client after the fork";
            return Err(Error::InvalidArgument { message: message.to_owned() });
        }
        if self.shared.commands.is_closed() { Err(Error::runtime_gone("renews this client's leases")) } else { Ok(()) }
    }

    fn is_forked(&self) -> bool {
        self.shared.process.is_some_and(|process| process != std::process::id())
    }

    /// The pulses for a session that the caller opens. The client's first runtime is among them,
    /// because a program may keep that one free in order to block another.
    pub(super) fn pulses(&self) -> Vec<Weak<Pulse>> {
        vec![self.dispatcher().pulse(), self.shared.home.clone()]
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use tokio::{net::TcpListener, time::timeout};

    use super::*;
    use crate::call::Toward;

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_is_no_longer_polled_holds_up_no_other_health_check() {
        let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::builder([hung.local_addr().unwrap().to_string()]).build().unwrap();
        let dispatcher = client.dispatcher();
        let address = dispatcher.pick(Toward::Leader, &[]).unwrap();
        let mut neglected = Box::pin(dispatcher.in_touch(&address, Instant::now()));
        assert!(futures::poll!(&mut neglected).is_pending());
        assert_eq!(timeout(Duration::from_secs(600), dispatcher.in_touch(&address, Instant::now())).await, Ok(false));
    }

    /// A real fork needs unsafe code, so this test changes the client's record of its process.
    #[tokio::test]
    async fn a_client_from_before_a_fork_refuses_locks_and_says_why() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let builder = Client::builder([silent.local_addr().unwrap().to_string()]);
        let mut client = builder.deadline(Duration::from_secs(1)).build().unwrap();
        *Arc::get_mut(&mut client.shared).unwrap().process.as_mut().unwrap() += 1;
        let error = client.open_session(Default::default()).await.unwrap_err();
        assert!(error.to_string().contains("before a fork"), "{error}");
        assert!(error.ends_campaign(Duration::MAX));
    }
}
