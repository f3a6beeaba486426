//! A connection's subscriptions to channels and patterns. Each subscription is a watch on the keys
//! that hold the messages, or follows the Sentinel's announcements.

use std::{
    collections::BTreeMap,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, AbortHandle, Abortable, BoxStream, SelectAll},
};
use ringfence_core::Span;
use ringfence_service::{Service, ServiceError, authorization::Need, streams::WatchStream, watch::Step};

use crate::{
    failure::Failure,
    glob,
    limits::{SUBSCRIPTION_BYTES, SUBSCRIPTIONS_MAX},
    overlay::check_length,
    reply::{Error, Reply, excerpt},
    sentinel::{self, SWITCH},
    shared::Shared,
    socket::Closed,
    subscribers::{CHANNELS, Kind, Subscriber, watch_puts},
    value::Value,
};

/// The beginnings of the channels on which Redis itself reports changes of keys. Nothing is
/// published there, so a subscriber would miss every change.
const NOTIFICATIONS: [&[u8]; 3] = [b"__keyspace", b"__keyevent", b"__redis__:invalidate"];

type Messages = BoxStream<'static, Result<Reply, Closed>>;

#[derive(Default)]
pub struct Subscriptions {
    open: BTreeMap<(Kind, Bytes), (AbortHandle, Subscriber)>,
    messages: SelectAll<Abortable<Messages>>,
    pub bytes: usize,
}

impl Subscriptions {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Subscribes to all of these channels or patterns. If it fails, none of these subscriptions is
    /// added.
    pub async fn add(
        &mut self,
        service: &Service,
        shared: &Shared,
        tls: bool,
        kind: Kind,
        names: &[Bytes],
    ) -> Result<Reply, Failure> {
        if self.open.len() + names.len() > SUBSCRIPTIONS_MAX {
            return Err(Error::new(format!("ERR a connection may have {SUBSCRIPTIONS_MAX} subscriptions")).into());
        }
        if let Some(name) = names.iter().find(|name| is_for_notifications(kind, name)) {
            return Err(Error::new(format!(
                "ERR this server sends no keyspace notifications, so '{}' would stay silent; poll the keys, or watch \
                 them through the native API or etcd's",
                excerpt(name)
            ))
            .into());
        }
        // Catch up first. Otherwise a lagging member would deliver messages from before the
        // subscription.
        if kind == Kind::Pattern || !names.iter().all(|name| sentinel::has_events(kind, name)) {
            service.catch_up().await?;
        }
        let mut watches = Vec::with_capacity(names.len());
        for name in names {
            let key = Bytes::from([CHANNELS, if kind == Kind::Pattern { glob::prefix(name)? } else { name }].concat());
            check_length(&key)?;
            let span = if kind == Kind::Pattern { Span::Prefix(key) } else { Span::Key(key) };
            let is_new = !self.open.contains_key(&(kind, name.clone()));
            watches.push(if is_new { Some(open(service, shared, tls, (kind, name), span).await?) } else { None });
        }
        let replies = names.iter().zip(watches).map(|(name, watch)| {
            if let Some(watch) = watch.filter(|_| !self.open.contains_key(&(kind, name.clone()))) {
                let (messages, end) = stream::abortable(watch);
                self.messages.push(messages);
                self.open.insert((kind, name.clone()), (end, shared.executor.subscribers.add(kind, name.clone())));
                self.bytes += SUBSCRIPTION_BYTES + name.len();
            }
            self.confirmation(kind, "subscribe", Some(name.clone()))
        });
        Ok(Reply::Several(replies.collect()))
    }

    /// Ends the subscriptions with these names, or all subscriptions of this kind if `names` is
    /// empty.
    pub fn remove(&mut self, kind: Kind, mut names: Vec<Bytes>) -> Reply {
        if names.is_empty() {
            names.extend(self.open.keys().filter(|(own, _)| *own == kind).map(|(_, name)| name.clone()));
        }
        if names.is_empty() {
            return self.confirmation(kind, "unsubscribe", None);
        }
        let replies = names.into_iter().map(|name| {
            if let Some((end, _)) = self.open.remove(&(kind, name.clone())) {
                end.abort();
                self.bytes -= SUBSCRIPTION_BYTES + name.len();
            }
            self.confirmation(kind, "unsubscribe", Some(name))
        });
        let replies = Reply::Several(replies.collect());
        // Drop the aborted watches now rather than at the next poll, so that they stop counting
        // against the user's quota at once.
        self.messages = std::mem::take(&mut self.messages).into_iter().filter(|it| !it.is_aborted()).collect();
        replies
    }

    fn confirmation(&self, kind: Kind, verb: &str, name: Option<Bytes>) -> Reply {
        let verb = format!("{}{verb}", if kind == Kind::Pattern { "p" } else { "" });
        Reply::Push(vec![Reply::bulk(verb), Reply::or_nil(name), Reply::count(self.open.len())])
    }

    /// Returns the next messages. Fails if a subscription can't continue without missing messages.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Reply, Closed>> {
        match self.messages.poll_next_unpin(context) {
            Poll::Ready(Some(messages)) => Poll::Ready(messages),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

/// Whether a subscription asks for Redis' own notifications. A pattern such as `__key*__:*` does,
/// but a wider one such as `*` also gets the messages of clients.
fn is_for_notifications(kind: Kind, name: &[u8]) -> bool {
    let literal = if kind == Kind::Pattern { glob::prefix(name).unwrap_or_default() } else { name };
    let is_shortened = kind == Kind::Pattern && literal.starts_with(b"__key");
    NOTIFICATIONS.iter().any(|channel| literal.starts_with(channel) || is_shortened && channel.starts_with(literal))
}

/// Opens one subscription. A caller without a role gets only the Sentinel's announcements.
async fn open(
    service: &Service,
    shared: &Shared,
    tls: bool,
    (kind, name): (Kind, &Bytes),
    span: Span,
) -> Result<Messages, ServiceError> {
    let (pattern, mut sources) = ((kind == Kind::Pattern).then(|| name.clone()), Vec::new());
    if !sentinel::has_events(kind, name) || kind == Kind::Pattern && service.is_allowed(&Need::Role) {
        sources.push(messages(watch_puts(service, span).await?, pattern.clone()));
    }
    if name == SWITCH || kind == Kind::Pattern && glob::matches(name, SWITCH.as_bytes()) {
        let switches = shared.sentinel.clone().switches(tls).await;
        sources.push(switches.map(move |text| Ok(push(pattern.as_ref(), SWITCH.into(), text.into()))).boxed());
    }
    Ok(if sources.len() == 1 { sources.remove(0) } else { stream::select_all(sources).boxed() })
}

fn push(pattern: Option<&Bytes>, channel: Bytes, text: Bytes) -> Reply {
    let kind = Bytes::from(if pattern.is_some() { "pmessage" } else { "message" });
    Reply::Push([kind].into_iter().chain(pattern.cloned()).chain([channel, text]).map(Reply::Bulk).collect())
}

fn messages(watch: WatchStream, pattern: Option<Bytes>) -> Messages {
    let next = |(mut watch, pattern): (WatchStream, Option<Bytes>)| async move {
        let Step::Events(changes) = watch.next(None).await else { return Some((Err(Closed), (watch, pattern))) };
        let mut pushes = Vec::new();
        for put in changes.iter().flat_map(|change| watch.watching.select(change)).map(|event| event.version()) {
            let channel = put.key.slice(CHANNELS.len()..);
            // Skip a Sentinel's channels, or a publisher could send clients to another server.
            if sentinel::has_events(Kind::Channel, &channel)
                || pattern.as_ref().is_some_and(|it| !glob::matches(it, &channel))
            {
                continue;
            }
            // `PUBLISH` stores a list of messages. Any other value, written through another
            // protocol, counts as one message.
            let messages =
                if let Value::List(all) = Value::decode(put.value.clone()) { all } else { [put.value].into() };
            pushes.extend(messages.into_iter().map(|text| push(pattern.as_ref(), channel.clone(), text)));
        }
        Some((Ok(Reply::Several(pushes)), (watch, pattern)))
    };
    stream::unfold((watch, pattern), next).boxed()
}
