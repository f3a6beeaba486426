//! Routes for the operators' searches and recent history. They answer from this member's state, and
//! omit what the caller may not see.

use std::time::Duration;

use axum::http::Method;
use ringfence_proto::v1::{KeyChangesRequest, LockHistoryRequest};
use ringfence_service::{key_history, lock_history};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    Answer, Ask, Route,
    ask::{LIMIT, STALE},
    params::{Kind, Param},
    route::Gives,
};
use crate::Problem;
use crate::browse::{
    changes::{Changes, read_cursor},
    events::RecentEvents,
    holds::{PastHold, PastHolds},
    keys::{self, DeletedKey, KeyRow, Level, Listing},
    lock::{LockDetails, LockRow},
    locks::{self, FoundLocks, HostRow, LockSearch, Only, Sort},
    search::{Needle, Search},
    sessions::{self, FoundSessions, SessionRow},
    timeline::Timeline,
};

const LAST_DEFAULT: Duration = Duration::from_secs(6 * 3600);
const EACH_DEFAULT: u64 = 5;
/// A lock's page shows its last 100 holds, and as many earlier losses.
const HOLDS_MAX: u32 = 200;
/// The events and the history reach this many holds back. `ringfence lock history` goes further.
const LOSSES_MAX: usize = 2000;

const QUERY: Param = Param::new("q", "Text to find anywhere, in any case.", Kind::ShortText(256));
const HOST: Param = Param::new("host", "Only results for clients on this host.", Kind::Text);
const SESSION: Param = Param::new("session", "Only results for this session.", Kind::Session);
const PREFIX: Param = Param::new("prefix", "Only names with this prefix.", Kind::Text);
const OFFSET: Param = Param::new("offset", "Entries to skip.", Kind::Number(0, u32::MAX as u64));
const ONLY: Param = Param::new("only", "Only locks of this kind.", Kind::Choice(&["queued", "elections"]));
const SORT: Param = Param::new(
    "sort",
    "The order, `wait` unless given. Names ascend; times and counts descend.",
    Kind::Choice(&["name", "holder", "held", "waiting", "wait"]),
);
const REVERSE: Param = Param::new("reverse", "Reverses the order.", Kind::Flag);
const NAME: Param = Param::new("name", "The lock's name.", Kind::LockName).needed();
const AFTER: Param = Param::new("after", "The last key or folder of the previous page.", Kind::Text);
const CLAIMS: Param = Param::new("claims", "Includes the claims of locks.", Kind::Flag);
const FAILED: Param = Param::new("failed", "Only holds that failed or were lost.", Kind::Flag);
const HOLDS_OFFSET: Param = Param::new("offset", "Holds to skip.", Kind::Number(0, LOSSES_MAX as u64));
const EACH: Param = Param::new("limit", "Results of each kind, 5 unless given.", Kind::Number(1, 50));
const LAST: Param = Param::new("last", "The time to cover, 6h unless given. Members keep 24h.", Kind::Time);
const KEY: Param = Param::new("key", "Only this key; not with `prefix`.", Kind::Text);
const SINCE: Param = Param::new("since_wall_ms", "Only changes from this time on.", Kind::Number(0, u64::MAX));
const UNTIL: Param = Param::new("until_wall_ms", "Only changes up to this time.", Kind::Number(1, u64::MAX));
const CURSOR: Param = Param::new("after", "The previous page's last change, as in its `next`.", Kind::Text);

pub const ROUTES: &[Route] = &[
    Route::new(Method::GET, "/v1/browse/locks", Gives::json::<FoundLocks>(), |ask| Box::pin(find_locks(ask)))
        .about("Searches locks by name, holder and note, and counts them.")
        .params(&[&QUERY, &PREFIX, &HOST, &SESSION, &ONLY, &SORT, &REVERSE, &OFFSET, &LIMIT]),
    Route::new(Method::GET, "/v1/browse/lock", Gives::json::<LockDetails>(), |ask| Box::pin(show_lock(ask)))
        .about("A lock's holders, queue and history.")
        .params(&[&NAME, &LIMIT]),
    Route::new(Method::GET, "/v1/browse/history", Gives::json::<PastHolds>(), |ask| Box::pin(list_holds(ask)))
        .about("The ended holds of many locks, with their jobs' outcomes.")
        .params(&[&QUERY, &PREFIX, &FAILED, &HOLDS_OFFSET, &LIMIT]),
    Route::new(Method::GET, "/v1/browse/sessions", Gives::json::<FoundSessions>(), |ask| Box::pin(find_sessions(ask)))
        .about("Searches sessions by description and id.")
        .params(&[&QUERY, &HOST, &SESSION, &OFFSET, &LIMIT]),
    Route::new(Method::GET, "/v1/browse/keys", Gives::json::<Listing>(), |ask| Box::pin(list_keys(ask)))
        .about("One level of keys: folders with counts, and keys with previews.")
        .params(&[&PREFIX, &CLAIMS, &AFTER, &LIMIT]),
    Route::new(Method::GET, "/v1/browse/changes", Gives::json::<Changes>(), |ask| Box::pin(list_changes(ask)))
        .about("Who wrote or deleted keys, newest first, also before the last compaction.")
        .params(&[&KEY, &PREFIX, &SINCE, &UNTIL, &CURSOR, &LIMIT, &STALE]),
    Route::new(Method::GET, "/v1/search", Gives::json::<SearchResults>(), |ask| Box::pin(find_all(ask)))
        .about("Finds a few hosts, locks, keys and sessions, also locks and keys that are gone.")
        .params(&[&QUERY, &EACH]),
    Route::new(Method::GET, "/v1/timeline", Gives::json::<Timeline>(), |ask| Box::pin(timeline(ask)))
        .about("The load, the members' states and the changes of leader.")
        .params(&[&LAST]),
    Route::new(Method::GET, "/v1/events", Gives::json::<RecentEvents>(), |ask| Box::pin(events(ask)))
        .about("Changes of members and leaders, outages and lost holds.")
        .params(&[&OFFSET, &LIMIT]),
];

#[derive(Serialize, JsonSchema)]
struct SearchResults {
    hosts: Vec<HostRow>,
    locks: Vec<LockRow>,
    /// The last holds of locks that nobody holds now.
    past_locks: Vec<PastHold>,
    keys: Vec<KeyRow>,
    deleted_keys: Vec<DeletedKey>,
    sessions: Vec<SessionRow>,
}

fn search(ask: &Ask) -> Search {
    let host = ask.params.text(&HOST).map(|host| String::from_utf8_lossy(&host).trim().to_owned());
    Search {
        needle: Needle::new(&ask.params.text(&QUERY).unwrap_or_default()),
        host: host.filter(|host| !host.is_empty()),
        session: ask.params.session(&SESSION),
        offset: ask.params.number(&OFFSET).unwrap_or(0) as usize,
        limit: ask.limit(),
    }
}

async fn find_locks(ask: Ask) -> Answer {
    let search = LockSearch {
        search: search(&ask),
        prefix: ask.params.text(&PREFIX).unwrap_or_default(),
        only: ask.params.choice(&ONLY).map(|only| if only == "queued" { Only::Queued } else { Only::Elections }),
        sort: match ask.params.choice(&SORT) {
            Some("name") => Sort::Name,
            Some("holder") => Sort::Holder,
            Some("held") => Sort::Held,
            Some("waiting") => Sort::Waiting,
            _ => Sort::Wait,
        },
        reverse: ask.params.flag(&REVERSE),
    };
    let reused = ask.frontend.locks.clone();
    ask.found(&ask.service.browse(move |visible| search.run(visible, &reused)).await?)
}

async fn show_lock(ask: Ask) -> Answer {
    let (name, limit) = (ask.params.text(&NAME).unwrap_or_default(), ask.limit());
    let wanted = LockHistoryRequest { name: name.clone(), limit: HOLDS_MAX, ..LockHistoryRequest::default() };
    let details = ask.service.browse(move |visible| LockDetails::find(visible, &name, limit)).await??;
    // The history is read second, so that it has every hold that the queue no longer shows.
    let ended = lock_history::browse(&ask.service, &ask.frontend.members, wanted, &Needle::default()).await?;
    ask.found(&details.with_history(&ended))
}

async fn list_holds(ask: Ask) -> Answer {
    let offset = ask.params.number(&HOLDS_OFFSET).unwrap_or(0) as usize;
    let wanted = LockHistoryRequest {
        name: ask.params.text(&PREFIX).unwrap_or_default(),
        prefix: true,
        failed: ask.params.flag(&FAILED),
        limit: (offset + ask.limit()) as u32,
        ..LockHistoryRequest::default()
    };
    ask.service.count_request()?;
    let needle = Needle::new(&ask.params.text(&QUERY).unwrap_or_default());
    let ended = lock_history::browse(&ask.service, &ask.frontend.members, wanted, &needle).await?;
    ask.found(&PastHolds::of(&ended, offset))
}

async fn find_sessions(ask: Ask) -> Answer {
    let search = search(&ask);
    let reused = ask.frontend.sessions.clone();
    ask.found(&ask.service.browse(move |visible| sessions::find(visible, &search, &reused)).await?)
}

async fn list_keys(ask: Ask) -> Answer {
    let level = Level {
        prefix: ask.params.text(&PREFIX).unwrap_or_default(),
        after: ask.params.text(&AFTER),
        with_claims: ask.params.flag(&CLAIMS),
        limit: ask.limit(),
    };
    let (mut listing, last) = ask.service.browse(move |visible| level.list(visible)).await?;
    listing.next = last.map(|last| ask.next_page(&last));
    ask.found(&listing)
}

async fn list_changes(ask: Ask) -> Answer {
    let (key, prefix) = (ask.params.text(&KEY), ask.params.text(&PREFIX));
    if key.is_some() && prefix.is_some() {
        return Err(Problem::invalid("give either key or prefix"));
    }
    let invalid = || Problem::invalid("after: it must be REVISION:KEY, as in the previous page's `next`");
    let cursor = ask.params.text(&CURSOR).map(|cursor| read_cursor(&cursor).ok_or_else(invalid)).transpose()?;
    let (after_revision, after_key) = cursor.unwrap_or_default();
    let wanted = KeyChangesRequest {
        prefix: key.is_none(),
        key: key.or(prefix).unwrap_or_default(),
        since_wall_ms: ask.params.number(&SINCE).unwrap_or(0),
        until_wall_ms: ask.params.number(&UNTIL).unwrap_or(0),
        limit: ask.limit() as u32,
        after_revision,
        after_key,
        ..KeyChangesRequest::default()
    };
    let answer = key_history::list(&ask.service, &ask.frontend.members, wanted, ask.freshness()).await?;
    ask.found(&Changes::of(answer, ask.service.header(0).revision, |cursor| ask.next_page(cursor)))
}

async fn find_all(ask: Ask) -> Answer {
    let search = Search { limit: ask.params.number(&EACH).unwrap_or(EACH_DEFAULT) as usize, ..search(&ask) };
    let frontend = ask.frontend.clone();
    let results = ask.service.browse(move |visible| SearchResults {
        hosts: locks::hosts(visible, &search.needle, search.limit),
        keys: keys::find(visible, &search.needle, search.limit),
        deleted_keys: keys::find_deleted(visible, &search.needle, search.limit),
        past_locks: visible.past_locks(&search.needle, search.limit).iter().map(PastHold::from).collect(),
        sessions: sessions::find(visible, &search, &frontend.sessions).sessions,
        locks: LockSearch { search, ..LockSearch::default() }.run(visible, &frontend.locks).locks,
    });
    ask.found(&results.await?)
}

async fn timeline(ask: Ask) -> Answer {
    let (service, last) = (ask.service.clone(), ask.params.time(&LAST).unwrap_or(LAST_DEFAULT));
    ask.found(&ask.service.browse(move |visible| Timeline::of(visible, &service, last)).await?)
}

async fn events(ask: Ask) -> Answer {
    let (service, Search { offset, limit, .. }) = (ask.service.clone(), search(&ask));
    let wanted =
        LockHistoryRequest { limit: LOSSES_MAX.min(offset + limit + 1) as u32, ..LockHistoryRequest::default() };
    // This counts the request, so a caller over its rate makes no other member search.
    let roster = ask.service.browse(move |_| service.roster()).await?;
    let losses = lock_history::browse(&ask.service, &ask.frontend.members, wanted, &Needle::default()).await?;
    ask.found(&ask.service.survey(move |_| RecentEvents::of(&losses, &roster, offset, limit)).await?)
}
