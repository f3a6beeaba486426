//! These tests end terms and campaigns in each way, and check the status meanwhile.

use std::{
    cell::Cell,
    future::ready,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow};
use futures::FutureExt as _;
use ringfence_client::{
    CampaignError, CampaignState, Candidate, Client, Error, Loss, Term, WorkError, fence::FenceError,
};
use ringfence_client_fake::{Node, builder, cluster, connected};
use tokio::{
    sync::{Notify, oneshot},
    time::sleep,
};

use crate::patience::{until, within};

/// Longer than the tests may take, so no term ends by itself.
const LONG_TTL: Duration = Duration::from_secs(600);

fn candidate(client: &Client) -> Candidate {
    client.election("e").candidate().ttl(LONG_TTL)
}

/// Returns a candidate, and a function that shuts it down.
fn stoppable(candidate: Candidate) -> (Candidate, impl FnMut()) {
    let (stop, stopped) = oneshot::channel::<()>();
    let mut stop = Some(stop);
    (candidate.until(stopped), move || drop(stop.take()))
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

#[tokio::test]
async fn uninterrupted_work_keeps_its_term_at_a_shutdown() {
    let (_fake, _nodes, client) = connected().await;
    let (candidate, mut stop) = stoppable(candidate(&client).interrupt(false));
    let loss = &Cell::new(None);
    let campaign = candidate.while_leading(|term| {
        stop();
        async move {
            term.stopping().await;
            sleep(Duration::from_secs(1)).await;
            loss.set(Some(term.loss()));
            Ok(term.check()?)
        }
    });
    within(campaign).await.unwrap();
    assert_eq!(loss.get(), Some(None));
}

#[tokio::test]
async fn a_last_save_that_fails_is_the_campaigns_error() {
    let (_fake, _nodes, client) = connected().await;
    let too_late = async |term: Term| {
        term.lost().await;
        Err(term.kv().put("cursor", "").await.unwrap_err().into())
    };
    let (late, mut stop) = stoppable(candidate(&client).interrupt(false).grace(Duration::ZERO));
    let campaign = late.while_leading(|term| {
        stop();
        too_late(term)
    });
    assert!(within(campaign).await.unwrap_err().to_string().contains("is not held"));

    let outage = Error::Unavailable { message: "the save failed".to_owned() };
    for error in [WorkError::from("the save failed"), outage.into()] {
        let (failing, mut stop) = stoppable(candidate(&client).grace(LONG_TTL));
        let mut error = Some(error);
        let campaign = failing.while_leading(|term| {
            stop();
            let error = error.take().unwrap();
            async move {
                term.stopping().await;
                Err(error)
            }
        });
        assert!(within(campaign).await.unwrap_err().to_string().contains("the save failed"));
    }
}

#[tokio::test]
async fn a_last_save_that_is_dropped_is_the_campaigns_error() {
    let (_fake, mut nodes) = cluster();
    // The campaign waits this long for its resignation, and tries again if a request takes longer.
    let client = builder(&nodes).deadline(Duration::from_secs(1)).build().unwrap();
    let (candidate, mut stop) = stoppable(candidate(&client));
    let campaign = candidate.while_leading(|term| {
        nodes.iter_mut().for_each(Node::kill);
        stop();
        async move {
            term.stopping().await;
            term.kv().put("cursor", "").await?;
            Ok(())
        }
    });
    assert!(within(campaign).await.unwrap_err().to_string().contains("is not held"));
}

#[tokio::test]
async fn work_that_outlives_its_term_is_hung() {
    let (fake, _nodes, client) = connected().await;
    let (robbed, mut stop) = stoppable(candidate(&client).interrupt(false));
    let status = &robbed.status();
    let seen = &Cell::new(None);
    let campaign = robbed.while_leading(|term| {
        fake.release(&"e".into(), |_| true);
        stop();
        async move {
            term.lost().await;
            seen.set(Some(status.state()));
            Ok(())
        }
    });
    within(campaign).await.unwrap();
    assert_eq!(seen.take(), Some(CampaignState::Hung));

    let deaf = client.election("e").candidate().ttl(Duration::from_secs(3));
    let (deaf, mut stop) = stoppable(deaf.interrupt(false).grace(Duration::ZERO));
    let (fake, status) = (&fake, &deaf.status());
    let campaign = deaf.while_leading(|_| {
        stop();
        async move {
            until(fake, |_| !matches!(status.state(), CampaignState::Leading { .. })).await;
            seen.set(Some(status.state()));
            Ok(())
        }
    });
    within(campaign).await.unwrap();
    assert_eq!(seen.take(), Some(CampaignState::Hung));
}

#[tokio::test]
async fn a_candidate_that_keeps_going_outlasts_errors_and_panics_and_shows_the_last() {
    let (_fake, _nodes, client) = connected().await;
    let (candidate, mut stop) = stoppable(candidate(&client).keep_going());
    let status = candidate.status();
    let mut shown = Vec::new();
    let campaign = candidate.run(|_| {
        shown.push(status.last_error().unwrap_or_default());
        ready(match shown.len() {
            1 => Err(anyhow!("no disk")).context("the report failed"),
            2 => panic!("planned"),
            _ => {
                stop();
                Ok(())
            }
        })
    });
    within(campaign).await.unwrap();
    let failed = "the leader's work failed: the report failed: no disk";
    assert_eq!(shown, ["", failed, "the leader's work panicked: planned"]);
}

#[tokio::test]
async fn the_application_decides_for_each_of_its_errors() {
    let (_fake, _nodes, client) = connected().await;
    let outage = anyhow!(Error::Unavailable { message: String::new() }).context("the report failed");
    let mut errors = [anyhow!(std::fmt::Error), outage, anyhow!("no disk")].into_iter();
    let work = |_| ready(Err(errors.next().unwrap()));
    let campaign = candidate(&client).run_with(work, |error| error.is::<std::fmt::Error>());
    assert_eq!(within(campaign).await.unwrap_err().to_string(), "the leader's work failed: no disk");
}

#[tokio::test]
async fn a_task_awaits_each_change_of_the_state() {
    let (fake, _nodes, client) = connected().await;
    let (candidate, mut stop) = stoppable(candidate(&client).interrupt(false));
    let mut changes = candidate.status().changes();
    let mut next = async || within(changes.next()).await;
    assert_eq!(next().await, Some(CampaignState::Waiting));
    let finish = Arc::new(Notify::new());
    let finished = finish.clone();
    tokio::spawn(candidate.while_leading(move |_| finished.clone().notified_owned().map(Ok)));
    let leading = next().await;
    assert_eq!(leading, Some(CampaignState::Leading { token: fake.queue(b"e")[0].token }));

    fake.claim(&"e".into(), fake.open(0), &"".into(), &"".into()).unwrap();
    fake.release(&"e".into(), |claim| claim.owner);
    assert_eq!(next().await, Some(CampaignState::Hung));
    finish.notify_one();
    assert_eq!(next().await, Some(CampaignState::Waiting));
    stop();
    assert!(matches!(next().await, Some(CampaignState::Ended { .. })));
    assert_eq!(next().await, None);
}

#[tokio::test]
async fn the_log_shows_each_term_and_warns_of_work_that_returns_at_once() {
    let log = tempfile::NamedTempFile::new().unwrap();
    // Other tests' threads could hide an event from a subscriber for this thread alone.
    tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).with_ansi(false).init();
    let (_fake, _nodes, client) = connected().await;
    let mut results = vec![Err("enough".into()), Ok(())];
    let candidate = client.election("logged").candidate().ttl(LONG_TTL);
    within(candidate.while_leading(|_| ready(results.pop().unwrap()))).await.unwrap_err();
    let latch = client.latch("logged").ttl(LONG_TTL).start();
    within(latch.wait_for_term()).await.unwrap();
    latch.close().await.unwrap();

    let log = std::fs::read_to_string(log.path()).unwrap();
    let count = |words| log.lines().filter(|line| line.contains("\"logged\"") && line.contains(words)).count();
    assert_eq!(["has won", "resigns", "returned at once"].map(count), [3, 3, 1], "{log}");
}

#[test]
fn a_report_names_each_cause_once() {
    let cause = || std::io::Error::other("no disk");
    let reports = [
        anyhow!(CampaignError::Work(cause().into())),
        anyhow!(CampaignError::Work(FenceError::Database(cause()).into())),
        anyhow!(CampaignError::Refused(Error::InvalidArgument { message: "no disk".to_owned() })),
        anyhow!(FenceError::NoTransaction(cause())),
    ];
    for report in reports {
        assert_eq!(format!("{report:#}").matches("no disk").count(), 1, "{report:#}");
    }
}
