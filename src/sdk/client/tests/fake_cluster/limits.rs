//! Tests of hold limits, of conflicting settings, and of members that don't support the newer
//! calls.

use std::time::Duration;

use ringfence_client::{Error, Loss};
use ringfence_client_fake::connected;

#[tokio::test]
async fn a_lock_at_its_hold_limit_is_neither_renewed_nor_closed_until_released() {
    let (fake, nodes, client) = connected().await;
    let limited = |name, ttl| client.lock(name).ttl(ttl).max_hold(Duration::from_millis(1)).acquire();

    let hung = limited("hung", Duration::from_secs(2)).await.unwrap();
    assert_eq!(hung.lost().await, Loss::HeldTooLong);
    assert_eq!(hung.session().lost().await, Loss::Lapsed);
    client.flush().await;
    assert_eq!(nodes.iter().map(|node| node.calls("renew")).sum::<u64>(), 0);
    assert_eq!(fake.queue(b"hung").len(), 1, "the client closes nothing while the work may run");

    let stopped = limited("stopped", Duration::from_secs(3600)).await.unwrap();
    assert_eq!(stopped.lost().await, Loss::HeldTooLong);
    assert!(!stopped.is_valid() && stopped.session().is_valid());
    assert!(matches!(stopped.release().await, Err(Error::NotHeld { .. })));
    assert!(fake.queue(b"stopped").is_empty());

    let endless = client.lock("endless").max_hold(Duration::MAX).acquire().await.unwrap();
    endless.release().await.unwrap();
}

#[tokio::test]
async fn settings_that_do_not_fit_are_refused_before_anything_is_sent() {
    let (fake, _nodes, client) = connected().await;
    let session = client.open_session(Default::default()).await.unwrap();
    for (lock, cause) in [
        (client.lock("a").max_hold(Duration::ZERO), "longer than 0"),
        (client.lock("a").session(&session).max_hold(Duration::MAX), "its own session"),
        (client.lock("a").shared().priority(1), "one exclusive lock"),
        (client.lock("a").and("b").priority(1), "one exclusive lock"),
        (client.lock_all([""; 0]), "has 0"),
        (client.lock_all((0..33).map(|number| number.to_string())), "has 33"),
        (client.lock("a").and_shared("a"), "\"a\" twice"),
        (client.lock("a").and("b").value([0; 1025]), "has 1025"),
    ] {
        let error = lock.acquire().await.unwrap_err();
        assert!(matches!(&error, Error::InvalidArgument { message } if message.contains(cause)), "{error}");
    }
    assert_eq!(fake.sessions(), 1);
}
