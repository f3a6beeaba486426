//! Draws requests from the rest of ZooKeeper's protocol: versions, ACLs, containers, TTL nodes and
//! counts. No model checks their results, but all members and all snapshots must agree on them.

use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_zookeeper_wire::{Acl, Create, Request, flags, perms};

const ROOT: &str = "/any";

pub(super) fn request(number: u64) -> Request {
    let rng = &mut SmallRng::seed_from_u64(number);
    let path = path(rng);
    match rng.random_range(0..20) {
        0 => Request::GetAcl { path },
        1 => Request::GetChildren2 { path, watch: false },
        2 => Request::GetEphemerals { prefix: path },
        3 => Request::GetAllChildrenNumber { path },
        4 => Request::MultiRead(vec![
            Request::GetData { path, watch: false },
            Request::GetChildren { path: ROOT.to_owned(), watch: false },
        ]),
        5 | 6 => Request::SetAcl { path, acl: acl(rng), version: version(rng) },
        7 => Request::Multi(vec![Request::Check { path, version: version(rng) }, change(rng)]),
        8 | 9 => Request::Multi(vec![change(rng), change(rng)]),
        10 | 11 => Request::Create(Create::new(ROOT, "any", flags::PERSISTENT)),
        _ => change(rng),
    }
}

fn change(rng: &mut SmallRng) -> Request {
    let path = path(rng);
    match rng.random_range(0..4) {
        0 => Request::Delete { path, version: version(rng) },
        1 => Request::SetData { path, data: rng.random_bool(0.7).then(|| "any".into()), version: version(rng) },
        _ => {
            let flags = rng.random_range(flags::PERSISTENT..=flags::TTL_SEQUENTIAL);
            let ttl_ms = rng.random_range(100..2_000);
            Request::Create(Create { acl: acl(rng), ttl_ms, ..Create::new(path, "any", flags) })
        }
    }
}

fn path(rng: &mut SmallRng) -> String {
    format!("{ROOT}/{}", ["a", "a", "b", "a/x"][rng.random_range(0..4)])
}

fn version(rng: &mut SmallRng) -> i32 {
    rng.random_range(-2..2).max(-1)
}

fn acl(rng: &mut SmallRng) -> Vec<Acl> {
    let entry = |perms, scheme: &str, id: &str| Acl { perms, scheme: scheme.to_owned(), id: id.to_owned() };
    if rng.random_bool(0.7) {
        return Acl::open();
    }
    let (scheme, id) = [("digest", "user:hash"), ("ip", "10.0.1.0/24")][rng.random_range(0..2)];
    vec![entry(rng.random_range(0..=perms::ALL), "world", "anyone"), entry(perms::ALL, scheme, id)]
}
