//! Lock sets, hold limits and hand-overs over HTTP.

use std::time::Duration;

use ringfence_harness::wait::within;
use rustix::net::sockopt::set_socket_linger;

use super::api::{line, one_member, open, send};
use crate::native::lock_sets::{TTL, queue_has};

#[tokio::test]
async fn a_set_waits_for_all_its_locks_and_lists_their_tokens() {
    let (cluster, address) = one_member().await;
    let client = cluster.client().await;
    let owner = client.lock("b").ttl(TTL).acquire().await.unwrap();
    for (query, code, cause) in [
        ("and=b&wait=0", 409, "LOCK_HELD"),
        ("and=c&and_shared=a", 400, "twice"),
        ("and=", 400, "it is empty"),
        ("max_hold=0", 400, "longer than 0"),
        ("priority=1", 400, "not known"),
    ] {
        let refused = send(&address, &format!("POST /v1/locks/a/hold?{query}"), "").await;
        assert!(refused.code == code && refused.body.contains(cause), "{query}: {}", refused.body);
        queue_has(&cluster, "a", 0, 0).await;
    }

    let mut holder = open(&address, "POST /v1/locks/a/hold?and_shared=s&and=b&and=c&ttl=1h").await;
    queue_has(&cluster, "b", 1, 1).await;
    owner.release().await.unwrap();
    line(&mut holder, str::is_empty).await.expect("a response");
    let tokens = line(&mut holder, |line| line.contains(' ')).await.unwrap();
    let tokens: Vec<u64> = tokens.split(' ').map(|token| token.parse().unwrap()).collect();
    for (place, name) in ["a", "s", "b", "c"].into_iter().enumerate() {
        assert!(client.locks().validate(name, tokens[place]).await.unwrap().owner, "{name} in {tokens:?}");
    }
    client.locks().force_release("c", tokens[3]).await.unwrap();
    assert!(line(&mut holder, |line| line.starts_with("lost:")).await.is_some());
    assert_eq!(line(&mut holder, |_| false).await, None);
    assert!(client.locks().validate("a", tokens[0]).await.unwrap().owner, "the work gets the rest of the lease");
}

#[tokio::test]
async fn a_hold_ends_at_max_hold_and_its_lock_is_free_after_the_ttl() {
    let (cluster, address) = one_member().await;
    let mut holder = open(&address, "POST /v1/locks/long/hold?max_hold=10ms&ttl=1h").await;
    assert!(line(&mut holder, |line| line.starts_with("lost:")).await.unwrap().contains("max_hold"));
    assert_eq!(line(&mut holder, |_| false).await, None);

    // This client hangs: it neither reads nor closes.
    let mut hung = open(&address, "POST /v1/locks/short/hold?max_hold=10ms&ttl=2s").await;
    line(&mut hung, str::is_empty).await.expect("a response");
    queue_has(&cluster, "short", 0, 0).await;
    queue_has(&cluster, "long", 1, 0).await;
}

#[tokio::test]
async fn a_close_releases_a_hold_and_a_reset_leaves_it_to_its_lease() {
    let (cluster, address) = one_member().await;
    for (name, ttl, resets) in [("reset", "1h", true), ("short", "2s", true), ("closed", "1h", false)] {
        let mut holder = open(&address, &format!("POST /v1/locks/{name}/hold?ttl={ttl}")).await;
        line(&mut holder, str::is_empty).await.expect("a response");
        line(&mut holder, |_| true).await.expect("the chunk's length");
        line(&mut holder, str::is_empty).await.expect("the chunk's end");
        set_socket_linger(holder.get_ref(), resets.then_some(Duration::ZERO)).unwrap();
    }
    queue_has(&cluster, "closed", 0, 0).await;
    queue_has(&cluster, "short", 0, 0).await;
    queue_has(&cluster, "reset", 1, 0).await;
}

#[tokio::test]
async fn a_leader_is_asked_to_yield_and_leads_until_it_closes_the_request() {
    let (cluster, address) = one_member().await;
    let client = cluster.client().await;
    let mut leader = open(&address, "POST /v1/elections/e/hold?priority=1&yield_after=10ms&ttl=1h").await;
    queue_has(&cluster, "e", 1, 0).await;
    let _equal = open(&address, "POST /v1/elections/e/hold?priority=1&ttl=1h").await;
    queue_has(&cluster, "e", 1, 1).await;
    let high = client.latch("e").priority(2).ttl(TTL).start();
    assert!(line(&mut leader, |line| line == "yield").await.is_some());
    assert_eq!(client.locks().owners("e").await.unwrap()[0].priority(), Some(1));
    drop(leader);
    within("the hand-over", high.wait_for_leadership()).await.unwrap();
}

#[tokio::test]
async fn behind_a_proxy_only_the_lease_ends_a_hold() {
    let (cluster, address) = one_member().await;
    let heads = [("named", "HTTP/1.1\r\nX-Forwarded-For: 10.0.0.1"), ("old", "HTTP/1.0"), ("direct", "HTTP/1.1")];
    for (name, head) in heads {
        let mut holder = open(&address, &format!("POST /v1/locks/{name}/hold?ttl=1h {head}\r\nX:")).await;
        line(&mut holder, str::is_empty).await.expect("a response");
        line(&mut holder, |_| true).await.expect("the token, or the chunk's length");
        if name != "old" {
            line(&mut holder, str::is_empty).await.expect("the chunk's end");
        }
    }
    queue_has(&cluster, "direct", 0, 0).await;
    queue_has(&cluster, "named", 1, 0).await;
    queue_has(&cluster, "old", 1, 0).await;
}
