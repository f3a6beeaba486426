//! Checks that every API makes the same authorization decision. The tests create random roles, and
//! send random requests over gRPC, links, HTTP and etcd's API. All APIs that can express a request
//! must agree with each other, and with the simple model in this file.

mod operation;
mod protocols;

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use ringfence_client::{Client, Credentials, Keys, Rights, Role, Rule};
use ringfence_cluster::{
    Cluster,
    certs::{Authority, Use, Validity},
};
use ringfence_harness::{
    TestCluster,
    raw::{put, try_acquire},
    tls,
    zookeeper::{Zk, create},
};
use ringfence_proto::v1;
use ringfence_tls::Source;
use ringfence_zookeeper_wire::flags::PERSISTENT;

use self::{operation::Operation, protocols::Caller};

/// The number of random roles.
const ROLES: usize = 20;
/// The number of requests per role.
const REQUESTS: usize = 8;
/// The name of the role under test.
const ROLE: &str = "some";

/// Keys, and names of locks.
const NAMES: [&str; 5] = ["a", "a/a", "a/b", "b", "b/a"];
const PREFIXES: [&str; 5] = ["a", "a/", "a/a", "b", "b/"];
/// The lock and the key of a session without an owner.
const HELD_LOCK: &str = "a/b";
const HELD_KEY: &str = "b/a";
/// All keys at which the key range of a rule or a request begins or ends, sorted.
const EDGES: [&str; 12] = ["a", "a/", "a/a", "a/b", "a/c", "a0", "b", "b/", "b/a", "b/b", "b0", "c"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Right {
    Read,
    Write,
    Lock,
    Admin,
}

fn one(key: &str) -> Keys {
    Keys::One(key.to_owned().into())
}

fn holds(keys: &Keys, key: &str) -> bool {
    match keys {
        Keys::One(one) => one == key,
        Keys::Prefix(prefix) => key.as_bytes().starts_with(prefix),
        Keys::Range(start, end) => *start <= key && key < end,
    }
}

/// The model: some rule must allow each key that the request touches. All keys between two
/// neighbouring `EDGES` get the same verdict, so the model checks only each edge and the key right
/// after that edge.
fn model(rules: &[Rule], ask: &Operation) -> bool {
    let all = || Keys::Prefix("".into());
    let touched = match ask {
        Operation::Read(keys) | Operation::Watch(keys) => vec![(Right::Read, keys.clone())],
        Operation::History(key) => vec![(Right::Read, one(key))],
        Operation::Put(key) => vec![(Right::Write, one(key))],
        Operation::Replace(key) | Operation::Create(key) => vec![(Right::Read, one(key)), (Right::Write, one(key))],
        Operation::Delete(keys) => vec![(Right::Write, keys.clone())],
        Operation::Txn([compared, put, deleted]) => {
            vec![(Right::Read, one(compared)), (Right::Write, one(put)), (Right::Write, one(deleted))]
        }
        Operation::OpenSession => Vec::new(),
        Operation::CloseSession(_) => vec![(Right::Lock, one(HELD_LOCK)), (Right::Write, one(HELD_KEY))],
        Operation::Sessions => vec![(Right::Read, all())],
        Operation::Lock(name) | Operation::Campaign(name) => vec![(Right::Lock, one(name))],
        Operation::Holder(name) => {
            return [Right::Read, Right::Lock].iter().any(|right| allows(rules, *right, name));
        }
        Operation::ForceRelease(_) | Operation::Compact | Operation::Users => vec![(Right::Admin, all())],
    };
    let samples = EDGES.iter().flat_map(|edge| [(*edge).to_owned(), format!("{edge}\0")]);
    samples
        .chain(["\0".to_owned()])
        .all(|key| touched.iter().filter(|(_, keys)| holds(keys, &key)).all(|(right, _)| allows(rules, *right, &key)))
}

fn allows(rules: &[Rule], right: Right, key: &str) -> bool {
    rules.iter().filter(|rule| holds(&rule.keys, key)).any(|rule| match right {
        Right::Read => rule.rights.read,
        Right::Write => rule.rights.write,
        Right::Lock => rule.rights.lock,
        // Admin rights count only in a rule that covers all keys.
        Right::Admin => rule.rights.admin && rule.keys == Keys::Prefix("".into()),
    })
}

fn random_keys(random: &mut SmallRng) -> Keys {
    match random.random_range(0..5) {
        0 | 1 => one(pick(random, &NAMES)),
        2 | 3 => Keys::Prefix(pick(random, &PREFIXES).into()),
        _ => {
            let start = random.random_range(0..EDGES.len() - 1);
            let end = random.random_range(start + 1..EDGES.len());
            Keys::Range(EDGES[start].into(), EDGES[end].into())
        }
    }
}

fn pick(random: &mut SmallRng, from: &[&'static str]) -> &'static str {
    from.choose(random).expect("some")
}

fn random_rule(random: &mut SmallRng) -> Rule {
    let keys = if random.random_ratio(1, 8) { Keys::Prefix("".into()) } else { random_keys(random) };
    let [read, write, lock] = [(); 3].map(|()| random.random());
    Rule { keys, rights: Rights { read, write, lock, admin: random.random_ratio(1, 8) } }
}

fn random_ask(random: &mut SmallRng) -> Operation {
    let name = pick(random, &NAMES);
    match random.random_range(0..20) {
        0 | 1 => Operation::Read(random_keys(random)),
        2 => Operation::Read(Keys::Prefix("".into())),
        3 => Operation::History(name),
        4 | 5 => Operation::Watch(random_keys(random)),
        6 => Operation::Put(name),
        7 => Operation::Replace(name),
        8 => Operation::Create(name),
        9 | 10 => Operation::Delete(random_keys(random)),
        11 | 12 => Operation::Txn([name, pick(random, &NAMES[..3]), pick(random, &NAMES[3..])]),
        13 => Operation::OpenSession,
        14 => Operation::Sessions,
        15 => Operation::Lock(name),
        16 => Operation::Campaign(name),
        17 => Operation::Holder(name),
        18 => Operation::ForceRelease(name),
        _ => {
            if random.random() {
                Operation::Compact
            } else {
                Operation::Users
            }
        }
    }
}

/// Gives the test user random roles, and checks random requests through each of `callers`.
async fn check(admin: &Client, callers: &[Caller]) {
    let seed = std::env::var("VERDICTS_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().expect("a number"));
    println!("run it again with VERDICTS_SEED={seed}");
    let (mut random, mut said, mut allowed) = (SmallRng::seed_from_u64(seed), 0, 0);
    for _ in 0..ROLES {
        let rules: Vec<Rule> = (0..random.random_range(0..6)).map(|_| random_rule(&mut random)).collect();
        admin.access().put_role(Role { name: ROLE.to_owned(), rules: rules.clone() }).await.unwrap();
        for _ in 0..REQUESTS {
            let ask = random_ask(&mut random);
            let expected = model(&rules, &ask);
            for caller in callers {
                let Some(verdict) = caller.ask(&ask).await else { continue };
                let verdicts = format!("{caller} {ask:?} is allowed: {verdict}; by the model: {expected}");
                assert!(verdict == expected, "{verdicts}. The rules: {rules:?}");
                said += 1;
            }
            allowed += usize::from(expected);
        }
    }
    assert!(said > ROLES * REQUESTS, "{said} requests by {} ways", callers.len());
    assert!((1..ROLES * REQUESTS).contains(&allowed), "{allowed} requests were allowed; the test needs both verdicts");
}

/// Creates the roles, and an admin user with this name.
async fn add_admin(client: &Client, name: &str) {
    let everything = Rule { keys: Keys::Prefix("".into()), rights: Rights::ALL };
    client.access().put_role(Role { name: "admin".to_owned(), rules: vec![everything] }).await.unwrap();
    client.access().put_role(Role { name: ROLE.to_owned(), rules: Vec::new() }).await.unwrap();
    match client.access().who_am_i().await.unwrap().principal {
        own if own == name => client.access().add_user(name, None, &["admin".to_owned()]).await.unwrap(),
        _ => client.access().add_user(name, Some("wonderland"), &["admin".to_owned()]).await.unwrap(),
    }
}

#[tokio::test]
async fn a_certificate_or_a_token_gives_the_same_rights_through_every_api() {
    let cluster = TestCluster::of(Cluster::builder().nodes(1).tls()).await;
    let admin = cluster.client().await;
    add_admin(&admin, "Ringfence client").await;
    admin.access().add_user("Ringfence alice", Some("builder"), &[ROLE.to_owned()]).await.unwrap();
    let token = admin.access().login("Ringfence alice", "builder", Duration::ZERO).await.unwrap();
    admin.access().enforce(true).await.unwrap();

    let alice = Authority::open(&cluster.certs()).unwrap().sign("alice", &[], Use::Client, Validity::Days(1)).unwrap();
    let own = (Source::File(alice.cert.clone()), Source::File(alice.key.clone()));
    let own = ringfence_tls::Group { identity: Some(own), ..tls::group(&cluster.certs()) };
    let options = ringfence_client::TlsOptions::new().ca_file(cluster.certs().join("ca.pem"));
    let client =
        Client::builder(cluster.endpoints()).tls(options.identity_files(alice.cert, alice.key)).build().unwrap();
    let address = cluster.node(1).client_address();
    let by_certificate = tls::channel(address, own);
    // The connection has an admin's certificate, but a token takes precedence over it.
    let by_token = tls::channel(address, tls::group(&cluster.certs()));
    let mut callers = Caller::all(&by_certificate, None, &admin);
    callers.push(Caller::links(client));
    callers.extend(Caller::all(&by_token, Some(&token), &admin));
    check(&admin, &callers).await;
}

/// Enforces roles, and returns an admin, and an anonymous caller for each API.
async fn anonymous_callers(cluster: &TestCluster) -> (Client, Vec<Caller>) {
    let nobody = cluster.client().await;
    add_admin(&nobody, "root").await;
    nobody.access().add_user("", None, &[ROLE.to_owned()]).await.unwrap();
    let token = nobody.access().login("root", "wonderland", Duration::ZERO).await.unwrap();
    let admin = Client::builder(cluster.endpoints()).credentials(Credentials::token(&token)).build().unwrap();
    admin.access().enforce(true).await.unwrap();
    let mut callers = Caller::all(&cluster.raw(1).channel, None, &admin);
    callers.push(Caller::links(nobody));
    (admin, callers)
}

#[tokio::test]
async fn an_anonymous_client_has_the_same_rights_through_every_api() {
    let cluster = TestCluster::start(1).await;
    let (admin, callers) = anonymous_callers(&cluster).await;
    check(&admin, &callers).await;
}

#[tokio::test]
async fn every_api_needs_the_right_on_all_keys_to_get_past_an_acl() {
    const NODE: &str = "zk/node";
    let (cluster, mut zk) = Zk::with_cluster(Cluster::builder().nodes(1).zookeeper()).await;
    zk.all([create("/node", "", PERSISTENT)]).await;
    let (admin, callers) = anonymous_callers(&cluster).await;
    let below = || Keys::Prefix("zk/".into());
    let reads =
        [one(NODE), below()].into_iter().flat_map(|keys| [Operation::Read(keys.clone()), Operation::Watch(keys)]);
    let asks: Vec<_> = reads.chain([Operation::History(NODE), Operation::Delete(one(NODE))]).collect();
    for (prefix, expected) in [("zk/", false), ("z", false), ("", true)] {
        let rule = Rule { keys: Keys::Prefix(prefix.into()), rights: Rights { admin: false, ..Rights::ALL } };
        admin.access().put_role(Role { name: ROLE.to_owned(), rules: vec![rule] }).await.unwrap();
        for ask in &asks {
            for caller in &callers {
                assert_ne!(caller.ask(ask).await, Some(!expected), "{caller} {ask:?}, with rights on {prefix}*");
            }
        }
    }
}

#[tokio::test]
async fn every_api_needs_the_rights_on_all_that_an_anonymous_session_holds_to_close_it() {
    let cluster = TestCluster::start(1).await;
    let (admin, callers) = anonymous_callers(&cluster).await;
    let mut raw = cluster.raw(1);
    let allow = async |rights| {
        let rules = vec![Rule { keys: Keys::Prefix("".into()), rights }];
        admin.access().put_role(Role { name: ROLE.to_owned(), rules: rules.clone() }).await.unwrap();
        rules
    };
    for (lock, write) in [(false, false), (true, false), (false, true), (true, true)] {
        for caller in &callers {
            allow(Rights::ALL).await;
            let open = v1::SessionOpenRequest { ttl_ms: 600_000, ..Default::default() };
            let session_id = raw.session.open(open).await.unwrap().into_inner().session_id;
            raw.lock.try_acquire(try_acquire(HELD_LOCK, session_id)).await.unwrap();
            raw.kv.put(v1::PutRequest { session_id, ..put(HELD_KEY, "v") }).await.unwrap();
            let rules = allow(Rights { read: true, write, lock, admin: false }).await;
            let ask = Operation::CloseSession(session_id);
            let expected = model(&rules, &ask);
            assert_eq!(caller.ask(&ask).await, Some(expected), "{caller} {rules:?}");
            assert_eq!(admin.kv().get(HELD_KEY).await.unwrap().is_none(), expected, "{caller} {rules:?}");
            if !expected {
                admin.sessions().close(session_id).await.unwrap();
            }
        }
    }
}
