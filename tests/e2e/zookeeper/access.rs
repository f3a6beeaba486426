//! No operation and no event gets around ACLs, roles or quotas.

use std::collections::BTreeSet;

use ringfence_client::DeleteOptions;
use ringfence_harness::{
    TestCluster,
    cli::Cli,
    wait::poll,
    zookeeper::{Zk, create, delete, get, new_session, set},
};
use ringfence_zookeeper_wire::{
    Acl, Create, Request, SetWatches, code,
    flags::{CONTAINER, EPHEMERAL, PERSISTENT, TTL},
    op, perms, watch_mode, watch_type,
};

use super::{
    nodes::{watch_all, watches_are},
    sessions::cluster,
};
use crate::common::{roles_on, words};

pub fn acl(perms: i32, scheme: &str, id: &str) -> Vec<Acl> {
    vec![Acl { perms, scheme: scheme.into(), id: id.into() }]
}

pub fn create_with(path: &str, acl: Vec<Acl>, flags: i32) -> Request {
    Request::Create(Create { acl, ..Create::new(path, "", flags) })
}

pub fn set_acl(path: &str, acl: Vec<Acl>) -> Request {
    Request::SetAcl { path: path.into(), acl, version: -1 }
}

fn unreadable() -> Vec<Acl> {
    acl(perms::ALL & !perms::READ, "world", "anyone")
}

async fn grant_anonymous(admin: &Cli, keys: &str) {
    admin.text(&["role", "put", "zookeeper", "--read", keys, "--write", keys]).await;
    admin.text(&["user", "add", "(anonymous)", "--role", "zookeeper", "--no-password"]).await;
}

#[tokio::test]
async fn the_acl_at_the_moment_of_a_change_decides_who_hears_of_it() {
    let cluster = TestCluster::of(cluster(1)).await;
    let (mut zk, mut watcher) = (Zk::open(&cluster, 1).await, Zk::open(&cluster, 1).await);
    let hidden = |path, flags| create_with(path, unreadable(), flags);
    watcher.all([watch_all(), Request::AddWatch { path: "/p".into(), mode: watch_mode::PERSISTENT }]).await;
    // These writes share one log entry, so the intermediate states no longer exist when the events
    // are sent.
    zk.all([hidden("/p", PERSISTENT), create("/p/open", "", PERSISTENT), delete("/p/open"), delete("/p")]).await;
    zk.all([hidden("/h", PERSISTENT), set("/h", "1"), set_acl("/h", Acl::open()), set("/h", "2")]).await;
    assert_eq!(watcher.take_events().await, ["1 /p/open", "2 /p/open", "3 /h"]);

    zk.all([Request::Multi(vec![delete("/h"), hidden("/h", PERSISTENT)])]).await;
    zk.all([Request::Multi(vec![delete("/h"), create("/h", "", PERSISTENT)])]).await;
    assert_eq!(watcher.take_events().await, ["2 /h", "1 /h"]);

    zk.all([hidden("/h/kept", PERSISTENT), hidden("/secret", EPHEMERAL), create("/lock", "", EPHEMERAL)]).await;
    zk.all([Request::CloseSession]).await;
    cluster.client().await.kv().delete_with(DeleteOptions::prefix("zk/h")).await.unwrap();
    assert_eq!(watcher.take_events().await, ["1 /lock", "2 /lock", "2 /h"]);
}

/// Every operation that needs a role, in each of its forms.
fn guarded() -> Vec<Request> {
    let (path, watch, version, kind) = (|| "/a".to_owned(), true, -1, watch_type::ANY);
    let watches = |set| Request::SetWatches(Box::new(set));
    vec![
        create("/b", "", PERSISTENT),
        create("/b", "", CONTAINER),
        Request::Create(Create { op: op::CREATE, ..Create::new("/b", "", PERSISTENT) }),
        Request::Create(Create { ttl_ms: 1, ..Create::new("/b", "", TTL) }),
        delete("/a"),
        set("/a", ""),
        set_acl("/a", Acl::open()),
        get("/a", watch),
        Request::Check { path: path(), version },
        Request::Exists { path: path(), watch },
        Request::GetAcl { path: path() },
        Request::GetChildren { path: path(), watch },
        Request::GetChildren2 { path: path(), watch },
        Request::GetAllChildrenNumber { path: path() },
        Request::GetEphemerals { prefix: path() },
        Request::Sync { path: path() },
        Request::Multi(Vec::new()),
        Request::Multi(vec![create("/b", "", 99)]),
        Request::Multi(vec![delete("/a")]),
        Request::MultiRead(Vec::new()),
        Request::MultiRead(vec![get("/a", false)]),
        Request::AddWatch { path: path(), mode: watch_mode::RECURSIVE },
        Request::CheckWatches { path: path(), kind },
        Request::RemoveWatches { path: path(), kind },
        watches(SetWatches::default()),
        watches(SetWatches { data: vec![path()], exist: vec!["/b".into()], child: vec![path()], ..Default::default() }),
        watches(SetWatches { persistent: vec![path()], recursive: vec![path()], ..Default::default() }),
    ]
}

#[tokio::test]
async fn every_operation_is_checked_against_the_roles() {
    const ONLY_ABOUT_THE_CONNECTION: [i32; 5] = [op::CLOSE_SESSION, op::PING, op::AUTH, op::SASL, op::WHO_AM_I];
    let is_known = |op: &i32| {
        let header = [[0; 4], op.to_be_bytes()].concat();
        !matches!(Request::decode(&header), Ok((_, Ok(Request::Unknown { .. }))))
    };
    let listed = guarded().iter().map(Request::op).chain(ONLY_ABOUT_THE_CONNECTION).collect::<BTreeSet<_>>();
    assert_eq!((-1000..1000).filter(is_known).collect::<BTreeSet<_>>(), listed, "an operation has no rule here");

    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    zk.all([create("/a", "", PERSISTENT), create("/own", "", PERSISTENT)]).await;
    let (before, admin) = (zk.zxid, roles_on(&cluster, &[]).await);
    for request in guarded() {
        assert_eq!(zk.call(request.clone()).await, Err(code::NO_AUTH), "{request:?}");
    }
    assert_eq!((zk.zxid, zk.events.len()), (before, 0));
    watches_are(&cluster, 0).await;

    // A client that reconnects keeps the watches that its roles allow.
    grant_anonymous(&admin, "zk/own*").await;
    let both = SetWatches { zxid: before, data: vec!["/a".into(), "/own".into()], ..SetWatches::default() };
    assert_eq!(zk.codes([Request::SetWatches(Box::new(both))]).await, [code::NO_AUTH]);
    watches_are(&cluster, 1).await;
    zk.all([set("/own", "")]).await;
    assert_eq!(zk.events, ["3 /own"]);
}

#[tokio::test]
async fn a_client_without_a_role_gets_no_session() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    zk.all([Request::CloseSession]).await;
    let admin = roles_on(&cluster, &[]).await;
    assert!(Zk::try_connect(&cluster, 1, &new_session()).await.is_none());
    assert_eq!(admin.objects(&["session", "list"]).await, [] as [serde_json::Value; 0]);
    grant_anonymous(&admin, "zk/*").await;
    Zk::open(&cluster, 1).await;
}

#[tokio::test]
async fn the_role_of_zookeepers_clients_gets_around_no_acl_through_another_protocol() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    let admin = roles_on(&cluster, &[]).await;
    grant_anonymous(&admin, "z*").await;
    let secret = Create { acl: unreadable(), ..Create::new("/job/holder", "the secret", EPHEMERAL) };
    zk.all([create("/job", "", PERSISTENT), Request::Create(secret)]).await;
    let home = tempfile::tempdir().unwrap();
    let anonymous = Cli::of(&cluster).at_home(home.path());
    anonymous.text(&["kv", "put", "zoo", "open"]).await;

    let key = "zk/job/holder";
    let calls: [&[&str]; 5] =
        [&["kv", "get", key], &["kv", "list", "z"], &["kv", "history", key], &["watch", key], &["kv", "delete", key]];
    for words in calls {
        let refusal = anonymous.fails(1, words).await;
        assert!(refusal.to_string().contains("past the ACLs"), "{words:?}: {refusal}");
    }
    let address = cluster.node(1).client_address();
    for path in
        ["/v1/kv/zk/job/holder", "/v1/browse/keys?prefix=zk/job/", "/v1/browse/lock?name=zk/job", "/v1/browse/changes"]
    {
        let body = ringfence_harness::http::ask(address, "GET", path).await.unwrap().body;
        assert!(!body.contains("the secret"), "{path}: {body}");
    }
    let shown = anonymous.text(&["lock", "show", "zk/job"]).await;
    assert!(shown.contains(key) && !shown.contains("the secret"), "{shown}");
    assert!(admin.text(&["lock", "show", "zk/job"]).await.contains("the secret"));
    assert!(admin.text(&["kv", "get", key]).await.contains("the secret"));
    zk.all([delete("/job/holder")]).await;
}

#[tokio::test]
async fn acls_and_pipelined_writes_count_in_a_users_quota() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1).setting("bytes_each", 30_000)).await;
    let entries = (0..10).flat_map(|user| acl(perms::READ, "sasl", &format!("{user}{}", "x".repeat(900))));
    let large: Vec<_> = entries.chain(Acl::open()).collect();
    zk.all([create_with("/before", large.clone(), PERSISTENT)]).await;
    grant_anonymous(&roles_on(&cluster, &[]).await, "zk/*").await;
    // The probe exceeds the quota only together with `/before`, so it needs the new role's count.
    let read = async || zk.codes([create("/probe", &"x".repeat(25_000), PERSISTENT), delete("/probe")]).await;
    poll("the first count", read, |codes| codes[0] == code::SYSTEM).await;
    cluster.until_logged(1, "bytes_each").await;

    let codes = zk.codes(["/1", "/2", "/3", "/4"].map(|path| create_with(path, large.clone(), PERSISTENT))).await;
    assert_eq!(codes, [0, 0, code::SYSTEM, code::SYSTEM]);
    let codes = zk.codes([create("/5", "", PERSISTENT), set_acl("/5", large.clone())]).await;
    assert_eq!(codes, [0, code::SYSTEM]);
    zk.all([set_acl("/1", Acl::open()), set_acl("/5", large.clone()), delete("/2"), set_acl("/1", large)]).await;
}

#[tokio::test]
async fn a_shared_acl_counts_once_per_node_towards_the_state_limit() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1).setting("state_bytes_max", 1 << 20)).await;
    let large: Vec<_> = (0..200).flat_map(|user| acl(1, "sasl", &format!("{user}{}", "x".repeat(900)))).collect();
    let codes = zk.codes((0..8).map(|nth| create_with(&format!("/{nth}"), large.clone(), PERSISTENT))).await;
    assert_eq!(codes[..5], [0; 5]);
    assert_eq!(codes[5..], [code::SYSTEM; 3]);
    cluster.until_logged(1, "state_bytes_max").await;
}

#[tokio::test]
async fn no_listing_names_a_node_that_an_acl_hides() {
    let (cluster, mut zk) = Zk::with_cluster(cluster(1)).await;
    let admin = roles_on(&cluster, &[]).await;
    grant_anonymous(&admin, "zk/*").await;
    let unlisted = acl(perms::ALL & !perms::READ, "world", "anyone");
    zk.all([create("/all", "", PERSISTENT), create_with("/all/online", unlisted, PERSISTENT)]).await;
    zk.all([create("/all/online/hidden-2", "", PERSISTENT), create("/all/open", "", PERSISTENT)]).await;
    let paths = ["/all/online/hidden-1", "/all/online/hidden-2/lock", "/all/open/shown"];
    zk.all(paths.map(|path| create(path, "", EPHEMERAL))).await;
    let home = tempfile::tempdir().unwrap();
    let anonymous = Cli::of(&cluster).at_home(home.path());
    let check = async |commands: &[&str], pages: &[&str]| {
        for command in commands {
            let (shown, all) = (anonymous.text(&words(command)).await, admin.text(&words(command)).await);
            assert!(shown.contains("shown") && !shown.contains("hidden"), "{command}: {shown}");
            assert!(all.contains("hidden-1") && all.contains("hidden-2"), "{command}: {all}");
        }
        for page in pages {
            let address = cluster.node(1).client_address();
            let body = ringfence_harness::http::ask(address, "GET", page).await.unwrap().body;
            assert!(body.contains("shown") && !body.contains("hidden"), "{page}: {body}");
        }
    };
    check(&["lock show zk/all", "lock history zk/all"], &["/v1/browse/lock?name=zk/all"]).await;

    // The past stays as it was, whatever happens to the parents.
    admin.text(&["session", "close", &format!("{:016x}", zk.session.session)]).await;
    let mut zk = Zk::open(&cluster, 1).await;
    zk.all([delete("/all/open"), set_acl("/all/online", Acl::open())]).await;
    let histories = ["lock history", "lock history zk/all", "lock history zk/ --prefix"];
    check(&histories, &["/v1/browse/history"]).await;
    cluster.restart(1).await.unwrap();
    cluster.leader().await;
    check(&histories, &[]).await;
}
