//! Reads and observes an election's leader.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::Stream;
use ringfence_proto::v1::{self, election_client::ElectionClient};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::StreamExt as _;

use super::candidate::Candidate;
use crate::{
    api::{Claim, Feed, LeaderView, copy, leader_view},
    call::{
        Backoff, Dispatcher, Result, Safety, SessionId, Subject, Token, Toward, Trouble, Turn, Verdict, caught,
        classify,
    },
    session::Client,
    wire::Address,
};

/// How long a member may take to start an observer's stream.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of `LeaderView`s that an observer buffers until they are read.
const VIEWS_WAITING_MAX: usize = 16;

/// A handle to join, read and observe an election. From [`Client::election`].
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    name: Bytes,
}

impl Client {
    /// Returns a handle to join, read and observe an election.
    pub fn election(&self, name: impl AsRef<[u8]>) -> Election {
        Election { client: self.clone(), name: copy(name) }
    }
}

impl Election {
    /// Returns a builder for a campaign that runs your work in each term.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let candidate = client.election("scheduler").candidate().value("10.0.0.1:80").keep_going();
    /// let status = candidate.status(); // For the health check.
    /// tokio::spawn(candidate.run(|term| async move { Err(term.stopping().await) }));
    /// # Ok(()) }
    /// ```
    pub fn candidate(&self) -> Candidate {
        Candidate::new(self.client.lock(&self.name))
    }

    /// Returns the current leader.
    ///
    /// # Errors
    /// The errors of any read.
    pub async fn leader(&self) -> Result<LeaderView> {
        let (consistency, min_revision) = self.client.consistency();
        let request = v1::ElectionLeaderRequest { name: self.name.clone(), consistency, min_revision };
        Ok(leader_view(self.client.call(self.client.read("leader"), request).await?.body))
    }

    /// Streams the current leader, and then each change of the leader or of the leader's value. The
    /// stream also reports when there is no leader. Resumes after lost connections, and skips
    /// duplicates. Must be called within a tokio runtime.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example(client: Client) -> Result<()> {
    /// let mut observer = client.election("scheduler").observe();
    /// while let Some(view) = observer.next().await {
    ///     println!("the leader is {:?}", view?.leader.map(|claim| claim.value));
    /// }
    /// # Ok(()) }
    /// ```
    pub fn observe(&self) -> Observer {
        let (sender, views) = mpsc::channel(VIEWS_WAITING_MAX);
        let task = ObserverTask {
            dispatcher: self.client.dispatcher().clone(),
            name: self.name.clone(),
            views: sender,
            last: None,
            moves: 0,
        };
        tokio::spawn(task.run());
        Observer { views: Feed::new(views) }
    }

    /// Changes the value of a claim whose session another process keeps. Only that process can
    /// number the write, so this one isn't retried. Only for the `ringfence` command.
    ///
    /// # Errors
    /// [`Error::NotHeld`](crate::Error::NotHeld) if the claim is gone, is still waiting, or belongs
    /// to another session; [`Error::SessionLost`](crate::Error::SessionLost);
    /// [`Error::Unknown`](crate::Error::Unknown) if the value may or may not have been changed;
    /// refusal `LIMIT_EXCEEDED`.
    #[doc(hidden)]
    pub async fn proclaim_for(&self, session: SessionId, token: Token, value: impl AsRef<[u8]>) -> Result<()> {
        let request =
            v1::ElectionProclaimRequest { name: self.name.clone(), session_id: session, token, value: copy(value) };
        let plan = self.client.write("proclaim", Safety::Once).about(session, token);
        self.client.call(plan, request).await?;
        Ok(())
    }

    /// Forces any candidate to resign, by removing the claim that has this token.
    ///
    /// # Errors
    /// [`Error::NotHeld`](crate::Error::NotHeld) if there is no such claim.
    pub async fn resign(&self, token: Token) -> Result<Claim> {
        self.client.locks().force_release(&self.name, token).await
    }
}

/// A stream of an election's leaders. From [`Election::observe`]. Also a [`futures::Stream`].
#[derive(Debug)]
pub struct Observer {
    views: Feed<LeaderView>,
}

impl Observer {
    /// Waits for the next view of the election. Returns `None` only after an error. Cancel safe.
    ///
    /// # Errors
    /// A refusal, which ends the stream. During an outage the observer keeps retrying.
    pub async fn next(&mut self) -> Option<Result<LeaderView>> {
        std::future::poll_fn(|context| self.views.poll(context)).await
    }
}

impl Stream for Observer {
    type Item = Result<LeaderView>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.views.poll(context)
    }
}

/// The task behind an observer.
struct ObserverTask {
    dispatcher: Arc<Dispatcher>,
    name: Bytes,
    views: mpsc::Sender<Result<LeaderView>>,
    last: Option<LeaderView>,
    /// How often the client had moved to another cluster when the last view arrived. Revisions from
    /// before and after a move can't be compared.
    moves: u64,
}

impl ObserverTask {
    async fn run(self) {
        let views = self.views.clone();
        tokio::select! {
            biased;
            () = views.closed() => {}
            ended = caught(self.observe()) => if let Err(error) = ended {
                drop(views.send(Err(error)).await);
            },
        }
    }

    async fn observe(mut self) {
        let mut backoff = Backoff::new(&self.dispatcher.retry);
        let mut tried: Vec<Address> = Vec::new();
        loop {
            if let Err(error) = self.dispatcher.logged_in(None).await {
                let _ = self.views.send(Err(error)).await;
                return;
            }
            let turn = if self.last.is_none() { None } else { self.dispatcher.turnstile.turn().await };
            let Some(address) = self.dispatcher.pick(Toward::Home, &tried) else {
                drop(turn);
                tried.clear();
                sleep(backoff.pause()).await;
                continue;
            };
            let begun = Instant::now();
            let verdict = self.observe_at(&address, turn).await;
            let verdict = self.dispatcher.with_renewed_token(verdict, begun);
            match self.dispatcher.verified(&address, verdict).await {
                Verdict::Final(error) => {
                    let _ = self.views.send(Err(error)).await;
                    return;
                }
                Verdict::NotDone(trouble) => self.dispatcher.failed(&address, &trouble),
                Verdict::Unknown(trouble) => {
                    // The stream worked before it broke, so reset the backoff.
                    tried.clear();
                    backoff.reset();
                    self.dispatcher.failed(&address, &trouble);
                }
            }
            tried.push(address);
        }
    }

    /// Streams views from one member until the stream ends. `NotDone` means that the stream never
    /// started.
    async fn observe_at(&mut self, address: &Address, turn: Turn) -> Verdict {
        let call = self.dispatcher.member(address).long();
        let request = v1::ElectionObserveRequest { name: self.name.clone() };
        let mut client = ElectionClient::new(call.channel.clone());
        let dispatcher = Arc::clone(&self.dispatcher);
        let out_of_touch = dispatcher.out_of_touch(address);
        tokio::pin!(out_of_touch);
        let opened = tokio::select! {
            biased;
            opened = timeout(START_TIMEOUT, client.observe(request)) => opened.ok(),
            () = &mut out_of_touch => None,
        };
        let mut answers = match opened {
            Some(Ok(answers)) => answers.into_inner(),
            Some(Err(status)) => return classify(&status, Subject::default()).not_done(),
            None => return Verdict::NotDone(Trouble::member("opening the observer's stream timed out")),
        };
        drop(turn);
        let mut reads =
            Box::pin(futures::stream::repeat(self.name.clone()).then(|name| read(&dispatcher, address, name)));
        let mut began = false;
        loop {
            let answer = tokio::select! {
                biased;
                answer = answers.next() => answer,
                () = &mut out_of_touch => return Verdict::Unknown(Trouble::member("its health check failed")),
                Some(answer) = reads.next() => {
                    if let Some(answer) = answer {
                        self.view(leader_view(answer)).await;
                    }
                    continue;
                }
            };
            let verdict = match answer {
                Some(Ok(answer)) => match self.dispatcher.heard(address, answer.header).await {
                    Ok(_) => {
                        began = true;
                        let view = leader_view(answer);
                        // An older view comes from a member that lags, or a cluster that went back.
                        if self.last.as_ref().is_some_and(|last| view.revision < last.revision)
                            && let Err(verdict) = dispatcher.fresh_revision(address).await
                        {
                            return verdict.not_done();
                        }
                        self.view(view).await;
                        continue;
                    }
                    Err(trouble) => Verdict::NotDone(trouble),
                },
                Some(Err(status)) => classify(&status, Subject::default()),
                None => Verdict::Unknown(Trouble::member("the stream of an observer ended")),
            };
            return match began {
                true => verdict,
                false => verdict.not_done(),
            };
        }
    }

    /// Delivers a view, unless it repeats the last delivered view or is older.
    async fn view(&mut self, view: LeaderView) {
        let moves = self.dispatcher.moves();
        if std::mem::replace(&mut self.moves, moves) != moves {
            self.last = None;
        }
        let identity = |view: &LeaderView| view.leader.as_ref().map(|claim| (claim.token, claim.value.clone()));
        if self.last.as_ref().is_some_and(|last| identity(last) == identity(&view) || view.revision < last.revision) {
            return;
        }
        self.last = Some(view.clone());
        let _ = self.views.send(Ok(view)).await;
    }
}

/// Reads the leader when that is next due, in case a proxy has sent the stream to a hung member.
async fn read(dispatcher: &Arc<Dispatcher>, address: &Address, name: Bytes) -> Option<v1::ElectionLeaderResponse> {
    dispatcher.read_due(address).await;
    let consistency = v1::Consistency::Stale.into();
    dispatcher.read_beside(v1::ElectionLeaderRequest { name, consistency, min_revision: 0 }).await
}
