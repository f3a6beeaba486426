//! Stories with a known course, where a schedule drawn from a seed would meet their moment too
//! seldom.
//!
//! A [`Scenario`] is told in a world of its own, from a seed that draws what its story leaves open:
//! latencies, timeouts, who leads. It fails if its story says so, or if a checker finds a promise
//! broken in what was recorded.

use std::{future::Future, pin::Pin, time::Duration};

use madsim::{Config, runtime::Runtime};
use ringfence_consensus::AlarmKind;
use ringfence_probes::{Bug, bugs};

use crate::{
    bank::STORY,
    checkers::{self, Broken},
    history::Recorder,
    workload::whole_keyspace,
    world::{Plan, World, client, status, until},
};

mod change_left_behind;
mod dead_endpoints;
mod leader_cut_off;
mod lone_founder;
mod quorum_of_both;
mod replication_goes_on;
mod restore;
mod second_cluster;

/// Whole time of a call.
const DEADLINE: Duration = Duration::from_secs(10);
/// No story takes longer, in simulated time.
const LONGEST: Duration = Duration::from_secs(1800);
/// Machine from which a story looks at all servers; its links are never cut.
const ABOVE: u32 = 3;

type Told = Pin<Box<dyn Future<Output = Result<(), String>>>>;

/// One of them.
pub struct Scenario {
    /// Its name, as `--scenario` takes it.
    pub name: &'static str,
    /// What happens in it, in a line.
    pub about: &'static str,
    plan: fn() -> Plan,
    story: fn(World) -> Told,
}

/// All of them.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "leader-cut-off",
        about: "the leader is cut off with a client, the others elect, and later it comes back",
        plan: leader_cut_off::plan,
        story: |world| Box::pin(leader_cut_off::story(world)),
    },
    Scenario {
        name: "quorum-of-both",
        about: "a voter is removed while half of the voters are cut off: nothing is done without majorities of old and new (openraft 1802)",
        plan: quorum_of_both::plan,
        story: |world| Box::pin(quorum_of_both::story(world)),
    },
    Scenario {
        name: "replication-goes-on",
        about: "followers are cut off and come back, again and again, and always catch up (openraft 1828)",
        plan: replication_goes_on::plan,
        story: |world| Box::pin(replication_goes_on::story(world)),
    },
    Scenario {
        name: "change-left-behind",
        about: "the leader dies in the middle of a change of voters, and the next one finishes it",
        plan: change_left_behind::plan,
        story: |world| Box::pin(change_left_behind::story(world)),
    },
    Scenario {
        name: "dead-endpoints",
        about: "a waiter's member falls behind, and most of its client's endpoints are dead",
        plan: three_servers,
        story: |world| Box::pin(dead_endpoints::story(world)),
    },
    Scenario {
        name: "lone-founder",
        about: "the only founder of a cluster that has grown loses its disk, and founds no second one",
        plan: lone_founder::plan,
        story: |world| Box::pin(lone_founder::story(world)),
    },
    Scenario {
        name: "second-cluster",
        about: "a cluster of the same name takes a member's addresses while a client holds a lock",
        plan: three_servers,
        story: |world| Box::pin(second_cluster::story(world)),
    },
    Scenario {
        name: "restore",
        about: "a restored cluster starts while an old member and old holders live",
        plan: three_servers,
        story: |world| Box::pin(restore::story(world)),
    },
];

/// The one with this name.
#[must_use]
pub fn by_name(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

impl Scenario {
    /// Tells it, on a thread of its own, with a mistake if that is wanted.
    ///
    /// # Errors
    /// The first promise that a checker found broken. A failure of the story itself, or a panic,
    /// comes under the name [`STORY`].
    pub fn run(&'static self, seed: u64, bug: Option<Bug>) -> Result<(), Broken> {
        let failed = |what| Broken { checker: STORY, at: 0, what };
        let told = move || {
            bugs::switch(bug);
            let mut runtime = Runtime::with_seed_and_config(seed, Config::default());
            runtime.set_time_limit(LONGEST);
            runtime.block_on(async move {
                let world = World::start(&Plan { seed, ..(self.plan)() }, Recorder::simulated());
                let mut told = (self.story)(world.clone()).await;
                if told.is_ok() {
                    told = look_at_all(&world).await;
                }
                world.record_logs();
                let history = world.recorder().finish();
                world.end().await;
                told.map_err(failed)?;
                checkers::check(&history).broken.into_iter().next().map_or(Ok(()), Err)
            })
        };
        let thread = std::thread::Builder::new().stack_size(crate::run::STACK).spawn(told);
        let ended = thread.map_err(|error| failed(error.to_string()))?.join();
        ended.unwrap_or_else(|_| Err(failed("it panicked".to_owned())))
    }
}

fn three_servers() -> Plan {
    Plan { clients: 3, ..Plan::default() }
}

/// Asks the server `through` to add another one, and to make it a voter.
async fn add_voter(world: &World, through: u64, id: u64) -> Result<(), String> {
    let member = world.member(id);
    let add = async move {
        let cluster = client(&[through], DEADLINE)?.cluster();
        cluster.add_learner(id, &member.client_address, &member.peer_address).await.map_err(said)?;
        until("the promotion", || async { cluster.promote(id, false).await.map(drop).map_err(said) }).await
    };
    world.on_client(ABOVE, add).await
}

/// Waits until a condition of the world holds.
async fn until_true(what: &str, holds: impl Fn() -> bool) -> Result<(), String> {
    until(what, || std::future::ready(holds().then_some(()).ok_or_else(|| "not yet".to_owned()))).await
}

/// Waits until a server reports an alarm of this kind.
async fn alarm(world: &World, id: u64, kind: AlarmKind) -> Result<(), String> {
    until_true(&format!("the alarm {} on server {id}", kind.name()), || world.has_alarm(id, kind)).await
}

/// Records what is there at the end.
async fn look_at_all(world: &World) -> Result<(), String> {
    let servers = world.servers();
    let looking = async move { whole_keyspace(&client(&servers, DEADLINE)?).await };
    let (found, revision) = world.on_client(ABOVE, looking).await?;
    world.recorder().last(found, revision);
    Ok(())
}

/// Whom all of these follow, as soon as it is one and the same, and not `not`.
async fn agreed(servers: Vec<u64>, not: u64) -> Result<u64, String> {
    until("a leader", || one_leader(servers.clone(), not)).await
}

async fn one_leader(servers: Vec<u64>, not: u64) -> Result<u64, String> {
    let mut leaders = Vec::new();
    for id in servers {
        leaders.push(status(id).await?.leader);
    }
    match leaders.first() {
        Some(Some(leader)) if *leader != not && leaders.iter().all(|other| *other == Some(*leader)) => Ok(*leader),
        _ => Err(format!("they follow {leaders:?}")),
    }
}

/// All servers have applied the same, and came to the same state.
async fn same_state(servers: Vec<u64>) -> Result<(), String> {
    let states = until("the same applied index on all", || same_index(servers.clone())).await?;
    let Some(&(index, hash)) = states.first() else { return Err("there are no servers".to_owned()) };
    if states.iter().any(|state| *state != (index, hash)) {
        return Err(format!("states differ after the same entries: {states:?}"));
    }
    Ok(())
}

/// Applied index and hash of each server, once the indexes are the same.
async fn same_index(servers: Vec<u64>) -> Result<Vec<(u64, u64)>, String> {
    let mut states = Vec::new();
    for id in servers {
        let status = status(id).await?;
        states.push((status.applied_index, status.state_hash));
    }
    let same = states.windows(2).all(|pair| pair[0].0 == pair[1].0);
    if same { Ok(states) } else { Err(format!("{states:?}")) }
}

fn said(error: ringfence_client::Error) -> String {
    error.to_string()
}
