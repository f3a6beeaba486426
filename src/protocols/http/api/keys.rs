//! Keys: `/v1/kv/KEY`, and `/v1/kv/PREFIX/` for all keys with a prefix.

use axum::{
    http::{
        HeaderValue, Method, StatusCode,
        header::{ACCEPT, ETAG, IF_MATCH, IF_NONE_MATCH, LINK, VARY},
    },
    response::Response,
};
use bytes::Bytes;
use ringfence_core::{
    Compare, Delete, KeyVersion, Put, PutEnd, Refusal, Relation, Span, Target,
    limits::{HISTORY_VERSIONS_MAX, RANGE_BYTES_MAX, key_bytes_max},
    query::{KeyHistory, Page, Range, Select, Stats},
};
use ringfence_service::{
    large::Counted,
    reader::AnswerPermit,
    writes::{self, If},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Answer, Ask, Route,
    accept::accepts,
    ask::{LIMIT, MIN_REVISION, STALE, done},
    events::{self, FROM, LAST_EVENT_ID, PREV, SNAPSHOT, WATCH},
    params::{Kind, Param},
    route::{Gives, schema},
};
use crate::{
    Problem,
    shapes::{Author, Key, KeyName},
};

/// Media types of a value.
const TEXT: &str = "text/plain; charset=utf-8";
const BYTES: &str = "application/octet-stream";
const JSON: &str = "application/json";
/// The suffix that is added to a key's ETag when the key is served as JSON.
const TAG_OF_JSON: &str = "-json";

const REVISION: Param = Param::new("revision", "As of this revision.", Kind::Number(1, i64::MAX as u64));
const HISTORY: Param = Param::new("history", "All versions that are kept, newest first, as JSON.", Kind::Flag);
const AFTER: Param = Param::new("after", "Only keys that sort after this one.", Kind::Text);
const BEGINS: Param = Param::new("prefix", "Only keys with this prefix, which needn't end at a slash.", Kind::Text);
const KEYS_ONLY: Param = Param::new("keys_only", "Without values.", Kind::Flag);
const SESSION: Param =
    Param::new("session", "Binds the key to this session. The key is deleted when the session ends.", Kind::Session);
const KEEP_SESSION: Param =
    Param::new("keep_session", "Keeps the key's session, also another user's. The key must exist.", Kind::Flag);
const KEEP_EXPIRY: Param =
    Param::new("keep_expiry", "Keeps the expiry that a Redis client has set. Other writes clear it.", Kind::Flag);
const HOLDS: Param = Param::new("holds", "LOCK=TOKEN: only while this token owns the lock.", Kind::Holds);
const ALL: Param = Param::new("all", "Confirms that all keys below the path are to be deleted.", Kind::Flag).needed();
const MATCHES: Param = Param::new(
    "If-Match",
    "Only if the key has this ETag, or with `*` if it exists. Otherwise the answer is 412.",
    Kind::Tag,
);
const MATCHES_NOT: Param = Param::new(
    "If-None-Match",
    "Only if the key doesn't have this ETag, or with `*` if it doesn't exist. Otherwise the answer is 412.",
    Kind::Tag,
);

pub const ROUTES: &[Route] = &[
    Route::new(Method::GET, "/v1/kv/{key}", Gives::Value(schema::<Found>), |ask| Box::pin(get(ask)))
        .about("A key's value. If `Accept` allows no type that fits the value, the key with its metadata as JSON.")
        .params(&[&REVISION, &HISTORY, &LIMIT, &STALE, &MIN_REVISION, &WATCH, &FROM, &SNAPSHOT, &PREV])
        .headers(&[&LAST_EVENT_ID]),
    Route::new(Method::PUT, "/v1/kv/{key}", Gives::json::<Written>(), |ask| Box::pin(put(ask)))
        .about("Writes a key; the body is its value, as it is.")
        .params(&[&SESSION, &KEEP_SESSION, &KEEP_EXPIRY, &HOLDS])
        .headers(&[&MATCHES, &MATCHES_NOT])
        .takes("The value."),
    Route::new(Method::DELETE, "/v1/kv/{key}", Gives::json::<Deleted>(), |ask| Box::pin(delete(ask)))
        .about("Deletes a key. A missing key is not an error.")
        .params(&[&HOLDS])
        .headers(&[&MATCHES, &MATCHES_NOT]),
    Route::new(Method::GET, "/v1/kv/{prefix}/", Gives::json::<Keys>(), |ask| Box::pin(list(ask)))
        .about("The keys below a path, page by page.")
        .params(&[&LIMIT, &AFTER, &KEYS_ONLY, &REVISION, &STALE, &MIN_REVISION, &WATCH, &FROM, &SNAPSHOT, &PREV])
        .headers(&[&LAST_EVENT_ID]),
    Route::new(Method::GET, "/v1/kv", Gives::json::<Keys>(), |ask| Box::pin(list(ask)))
        .about("All keys, page by page.")
        .params(&[
            &BEGINS,
            &LIMIT,
            &AFTER,
            &KEYS_ONLY,
            &REVISION,
            &STALE,
            &MIN_REVISION,
            &WATCH,
            &FROM,
            &SNAPSHOT,
            &PREV,
        ])
        .headers(&[&LAST_EVENT_ID]),
    Route::new(Method::DELETE, "/v1/kv/{prefix}/", Gives::json::<Deleted>(), |ask| Box::pin(delete_all(ask)))
        .about("Deletes all keys below a path, in one revision.")
        .params(&[&ALL, &HOLDS]),
];

/// A key, and the revision at which it was read.
#[derive(Serialize, JsonSchema)]
struct Read {
    #[serde(flatten)]
    key: Key,
    revision: u64,
}

#[derive(Serialize, JsonSchema)]
struct Version {
    #[serde(flatten)]
    key: Key,
    deleted: bool,
    /// Null if the version was written below feature level 6, or comes from a backup.
    author: Option<Author>,
}

/// A key's versions.
#[derive(Serialize, JsonSchema)]
struct Versions {
    versions: Vec<Version>,
    more: bool,
    revision: u64,
}

/// A key's current state, or its versions.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Found {
    Key(Read),
    Versions(Versions),
}

/// A page of keys.
#[derive(Serialize, JsonSchema)]
struct Keys {
    keys: Vec<Key>,
    /// The URL of the next page; null on the last page.
    next: Option<String>,
    revision: u64,
}

#[derive(Serialize, JsonSchema)]
struct Written {
    #[serde(flatten)]
    key: KeyName,
    revision: u64,
}

#[derive(Serialize, JsonSchema)]
struct Deleted {
    /// The number of deleted keys.
    deleted: u64,
    revision: u64,
}

async fn get(ask: Ask) -> Answer {
    if ask.params.flag(&WATCH) {
        let key = Span::Key(ask.name.clone());
        return events::watch(ask, key).await;
    }
    if ask.params.flag(&HISTORY) {
        return history(ask).await;
    }
    let range = Range {
        revision: ask.params.number(&REVISION).unwrap_or(0),
        ..Range::new(Select::Span(Span::Key(ask.name.clone())))
    };
    let Counted { answer, header, held } = ask.service.read_in_turn(range, ask.freshness()).await?;
    let Some(key) = answer.keys.first() else {
        return Err(Problem::new(StatusCode::NOT_FOUND, "NO_SUCH_KEY", "there is no such key"));
    };
    // Never use a media type that a browser would run or render. Text may also be served as bytes.
    let is_text = std::str::from_utf8(&key.value).is_ok();
    let fitting = if is_text { &[TEXT, BYTES][..] } else { &[BYTES] };
    let accepted = fitting.iter().copied().find(|kind| accepts(&ask.headers, kind));
    // The same URL serves the raw value and JSON. Caches tell the two apart by `Vary` and by their
    // ETags.
    let varies = [(VARY, HeaderValue::from_name(ACCEPT))];
    if accepted.is_none() && accepts(&ask.headers, JSON) {
        let read = Found::Key(Read { key: key.into(), revision: header.revision });
        let body = serde_json::to_vec(&read).map_err(|_| Problem::unexpected())?;
        return Ok(holding(ask.unless_known(&body, tag(key.mod_revision, TAG_OF_JSON), JSON, &varies), held));
    }
    Ok(holding(ask.unless_known(&key.value, tag(key.mod_revision, ""), accepted.unwrap_or(fitting[0]), &varies), held))
}

/// Makes a large response keep its share of the memory budget until it is sent.
fn holding(mut response: Response, held: Option<AnswerPermit>) -> Response {
    if let Some(held) = held {
        response.extensions_mut().insert(held);
    }
    response
}

async fn history(ask: Ask) -> Answer {
    let limit = ask.limit().min(HISTORY_VERSIONS_MAX);
    let query = (KeyHistory { key: ask.name.clone(), limit }, Stats);
    let Counted { answer: (answer, _), header, held } = ask.service.read_in_turn(query, ask.freshness()).await?;
    let version = |(version, author): (&KeyVersion, &Option<_>)| Version {
        key: version.into(),
        deleted: version.deleted,
        author: author.as_ref().map(Author::from),
    };
    let versions = answer.versions.iter().zip(&answer.authors).map(version).collect();
    let found = Found::Versions(Versions { versions, more: answer.more, revision: header.revision });
    Ok(holding(ask.found(&found)?, held))
}

/// Returns the key prefix that the request selects. The prefix includes the trailing slash, which
/// route matching has stripped.
fn prefix(ask: &Ask) -> Bytes {
    match ask.name.is_empty() {
        true => ask.params.text(&BEGINS).unwrap_or_default(),
        false => [ask.name.as_ref(), b"/"].concat().into(),
    }
}

async fn list(ask: Ask) -> Answer {
    let prefix = prefix(&ask);
    if ask.params.flag(&WATCH) {
        return events::watch(ask, Span::Prefix(prefix)).await;
    }
    let keys_only = ask.params.flag(&KEYS_ONLY);
    let range = Range {
        limit: ask.limit(),
        revision: ask.params.number(&REVISION).unwrap_or(0),
        keys_only,
        ..Range::new(Select::Span(above(prefix, ask.params.text(&AFTER))))
    };
    let page = Page { range, bytes_max: RANGE_BYTES_MAX };
    let (answer, header) = ask.service.read(&page, ask.freshness()).await?;
    let last = answer.keys.last().filter(|_| answer.more);
    let next = last.map(|last| ask.next_page(&last.key));
    let keys = answer.keys.iter().map(Key::from);
    let keys = keys.map(|key| if keys_only { key.without_value() } else { key }).collect();
    let link = next.as_ref().and_then(|next| HeaderValue::try_from(format!("<{next}>; rel=\"next\"")).ok());
    let mut response = ask.found(&Keys { keys, next, revision: header.revision })?;
    response.headers_mut().extend(link.map(|link| (LINK, link)));
    Ok(response)
}

/// The keys with this prefix that come after `after`.
fn above(prefix: Bytes, after: Option<Bytes>) -> Span {
    let Some(after) = after.filter(|after| *after >= prefix) else { return Span::Prefix(prefix) };
    let start = if after.len() < key_bytes_max(&after) {
        Some([&after, &b"\0"[..]].concat().into())
    } else {
        Span::end_of_prefix(&after)
    };
    match (start, Span::end_of_prefix(&prefix)) {
        (Some(start), Some(end)) => Span::Between { start, end },
        (Some(start), None) => Span::From(start),
        (None, _) => Span::Between { start: after.clone(), end: after },
    }
}

async fn put(mut ask: Ask) -> Answer {
    let compare = conditions(&ask)?;
    let value = ask.value().await?;
    let end = if ask.params.flag(&KEEP_EXPIRY) { PutEnd::Keep } else { PutEnd::Never };
    let keep_session = ask.params.flag(&KEEP_SESSION);
    let put = Put { session: ask.params.session(&SESSION), keep_session, end, ..Put::new(ask.name.clone(), value) };
    let writes::Written { key, revision, .. } = ask.service.write(If(compare, put), None).await?.ok_or_else(changed)?;
    let mut response = done(&Written { key: key.as_ref().into(), revision })?;
    let tag = HeaderValue::try_from(tag(revision, "")).map_err(|_| Problem::unexpected())?;
    response.headers_mut().insert(ETAG, tag);
    Ok(response)
}

async fn delete(ask: Ask) -> Answer {
    delete_span(&ask, Span::Key(ask.name.clone())).await
}

async fn delete_all(ask: Ask) -> Answer {
    if !ask.params.flag(&ALL) {
        return Err(Problem::invalid("a path that ends with / means all keys below; add ?all to delete them all"));
    }
    delete_span(&ask, Span::Prefix(prefix(&ask))).await
}

async fn delete_span(ask: &Ask, span: Span) -> Answer {
    let reply = ask.service.write(If(conditions(ask)?, Delete::new(span)), None).await?.ok_or_else(changed)?;
    done(&Deleted { deleted: reply.deleted, revision: reply.revision })
}

fn changed() -> Problem {
    precondition_failed("the key has changed, or the lock has another owner; nothing was done")
}

fn precondition_failed(why: &str) -> Problem {
    Problem::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION_FAILED", why)
}

/// Converts the request's conditional headers and its `holds` parameter to comparisons.
fn conditions(ask: &Ask) -> Result<Vec<Compare>, Problem> {
    let mut conditions = Vec::new();
    for (header, absent, same) in
        [(IF_MATCH, Relation::Greater, Relation::Equal), (IF_NONE_MATCH, Relation::Equal, Relation::NotEqual)]
    {
        let Some(given) = ask.headers.get(&header) else { continue };
        let (relation, target) = match Tag::read(given) {
            Some(Tag::Any) => (absent, Target::Version(0)),
            // A weak ETag may stand for several values, so it can't guard a write.
            Some(Tag::Weak(_)) if header == IF_MATCH => {
                return Err(precondition_failed(
                    "If-Match has a weak ETag, which never matches: a proxy that compresses responses may have weakened it; nothing was done",
                ));
            }
            Some(Tag::Strong(revision) | Tag::Weak(revision)) => (same, Target::ModRevision(revision)),
            None => {
                let detail = format!("{header} is {given:?}; it must be one ETag of the key, such as \"12\", or *");
                return Err(Problem::invalid(detail));
            }
        };
        conditions.push(Compare::new(ask.name.clone(), relation, target));
    }
    if let Some((lock, token)) = ask.params.holds(&HOLDS) {
        if lock.is_empty() {
            return Err(Refusal::InvalidName("it is empty".to_owned()).into());
        }
        conditions.push(Compare::new(lock, Relation::Equal, Target::Holds(token)));
    }
    Ok(conditions)
}

/// Formats a key's ETag, which is the revision of its last change. The key's version number can't
/// serve as the ETag, since it restarts at 1 after a deletion.
fn tag(revision: u64, of: &str) -> String {
    format!("\"{revision}{of}\"")
}

/// A parsed `If-Match` or `If-None-Match` value.
#[derive(Debug, PartialEq, Eq)]
enum Tag {
    /// `*`, which matches any value.
    Any,
    Strong(u64),
    Weak(u64),
}

impl Tag {
    fn read(given: &HeaderValue) -> Option<Self> {
        let given = given.to_str().ok()?.trim();
        let (tag, kind): (_, fn(u64) -> Self) = match given.strip_prefix("W/") {
            _ if given == "*" => return Some(Self::Any),
            Some(tag) => (tag, Self::Weak),
            None => (given, Self::Strong),
        };
        let tag = tag.trim_matches('"');
        tag.strip_suffix(TAG_OF_JSON).unwrap_or(tag).parse().ok().map(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_starts_after_the_previous_one_and_ends_with_its_prefix() {
        let bytes = Bytes::from_static;
        let between = |start, end| Span::Between { start: bytes(start), end: bytes(end) };
        assert_eq!(above(bytes(b"a/"), None), Span::Prefix(bytes(b"a/")));
        assert_eq!(above(bytes(b"a/"), Some(bytes(b"a/b"))), between(b"a/b\0", b"a0"));
        assert_eq!(above(bytes(b"a/"), Some(bytes(b"Z"))), Span::Prefix(bytes(b"a/")), "from before");
        assert_eq!(above(bytes(b""), Some(bytes(b"b"))), Span::From(bytes(b"b\0")));
        let longest = Bytes::from(vec![b'a'; key_bytes_max(b"a")]);
        let Span::From(start) = above(Bytes::new(), Some(longest.clone())) else { panic!("there is no end") };
        assert!(start > longest && start.len() <= longest.len());
    }

    #[test]
    fn tags_are_read_with_and_without_quotes() {
        let read = |text: &str| Tag::read(&HeaderValue::from_str(text).unwrap());
        for strong in ["\"12\"", "12", "\"12-json\"", &tag(12, TAG_OF_JSON)] {
            assert_eq!(read(strong), Some(Tag::Strong(12)), "{strong}");
        }
        assert_eq!([read("W/\"12\""), read("*")], [Some(Tag::Weak(12)), Some(Tag::Any)]);
        assert_eq!([read("\"1\", \"2\""), read("blue"), read("")], [None, None, None]);
    }
}
