//! What ends a term or a campaign, and what the status shows meanwhile.

use std::{
    future::ready,
    time::{Duration, Instant},
};

use ringfence_client::{Candidate, Client, Loss, WorkError};
use ringfence_client_fake::connected;

use crate::patience::within;

/// Longer than the tests may take, so no term ends by itself.
const LONG_TTL: Duration = Duration::from_secs(600);

fn candidate(client: &Client) -> Candidate {
    client.election("e").candidate().ttl(LONG_TTL)
}

#[tokio::test]
async fn a_nested_loss_ends_only_the_term() {
    let (_fake, _nodes, client) = connected().await;
    let mut errors: Vec<WorkError> = vec!["the second term".into(), Loss::Revoked.into()];
    let error = within(candidate(&client).while_leading(|_| ready(Err(errors.pop().unwrap())))).await.unwrap_err();
    assert!(errors.is_empty(), "{error}");
}

#[tokio::test]
async fn work_that_returns_at_once_does_not_spin() {
    let (_fake, _nodes, client) = connected().await;
    let mut starts = Vec::new();
    let campaign = candidate(&client).while_leading(|_| {
        starts.push(Instant::now());
        ready(if starts.len() < 3 { Ok(()) } else { Err("enough".into()) })
    });
    within(campaign).await.unwrap_err();
    // A slow machine only makes the pauses longer.
    assert!(starts.windows(2).all(|pair| pair[1] - pair[0] >= Duration::from_millis(100)), "{starts:?}");
}
