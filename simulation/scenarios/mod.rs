//! Tests with a fixed sequence of faults, for situations that random schedules reach too rarely.
//!
//! Each [`Scenario`] runs in its own world. The seed still determines latencies, timeouts and which
//! server becomes leader. A scenario fails if one of its assertions fails, or if a checker finds a
//! violation.

use std::{pin::Pin, time::Duration};

use madsim::{Config, runtime::Runtime};
use ringfence_probes::{Bug, bugs, seeded};

use crate::{
    checkers::{self, Broken, SCENARIO, Verdict},
    history::{History, Recorder},
    workload::whole_keyspace,
    world::{Plan, World, client},
};

mod change_left_behind;
mod damaged_disks;
mod dead_endpoints;
mod firm_leader;
mod former_disk;
mod former_leader;
mod frozen_leader;
mod lasting_faults;
mod leader_cut_off;
mod lone_founder;
mod partitions;
mod paused_holder;
mod power_cut;
mod preferred_leader;
mod quorum_of_both;
mod regions;
mod replication_goes_on;
mod restore;
mod restore_everywhere;
mod second_cluster;
mod second_silence;
mod silent_members;
mod steps;
mod write_fates;

use steps::{ABOVE, DEADLINE};

/// Maximum simulated time of a scenario.
const LONGEST: Duration = Duration::from_secs(1800);

type ScriptFuture = Pin<Box<dyn Future<Output = Result<(), String>>>>;

pub struct Scenario {
    /// The scenario's name, as `--scenario` takes it.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    plan: fn() -> Plan,
    script: fn(World) -> ScriptFuture,
}

/// The scenario with which a short run begins.
pub const PARTITIONS: Scenario = Scenario {
    name: "partitions",
    about: "a partition lasts until random workers have handed over locks and an election, and watched changes",
    plan: three_servers,
    script: |world| Box::pin(partitions::script(world)),
};

pub const ALL: &[Scenario] = &[
    PARTITIONS,
    Scenario {
        name: "paused-holder",
        about: "a lock outlasts a partition, but not its holder's pause, and the late write is refused",
        plan: three_servers,
        script: |world| Box::pin(paused_holder::script(world)),
    },
    Scenario {
        name: "power-cut",
        about: "all servers lose power, and a lock survives",
        plan: three_servers,
        script: |world| Box::pin(power_cut::script(world)),
    },
    Scenario {
        name: "leader-cut-off",
        about: "the leader is cut off with a client, the others elect, and later it comes back",
        plan: three_servers,
        script: |world| Box::pin(leader_cut_off::script(world)),
    },
    Scenario {
        name: "quorum-of-both",
        about: "a voter is removed while half of the voters are cut off: nothing is done without majorities of old and new (openraft 1802)",
        plan: || Plan { servers: 4, ..three_servers() },
        script: |world| Box::pin(quorum_of_both::script(world)),
    },
    Scenario {
        name: "replication-goes-on",
        about: "followers are cut off and come back, again and again, and always catch up (openraft 1828)",
        // With frequent snapshots, a follower needs one to catch up after the longer cuts.
        plan: || Plan { snapshot_entries: 150, keep_entries: 20, ..three_servers() },
        script: |world| Box::pin(replication_goes_on::script(world)),
    },
    Scenario {
        name: "change-left-behind",
        about: "the leader dies in the middle of a change of voters, and the next one finishes it",
        plan: three_servers,
        script: |world| Box::pin(change_left_behind::script(world)),
    },
    Scenario {
        name: "dead-endpoints",
        about: "a waiter's member falls behind, and most of its client's endpoints are dead",
        plan: three_servers,
        script: |world| Box::pin(dead_endpoints::script(world)),
    },
    Scenario {
        name: "firm-leader",
        about: "an election's leader without yield_after keeps its term, although a better candidate waits",
        plan: three_servers,
        script: |world| Box::pin(firm_leader::script(world)),
    },
    Scenario {
        name: "lone-founder",
        about: "the only founder of a cluster that has grown loses its disk, and founds no second one",
        plan: || Plan { servers: 1, ..three_servers() },
        script: |world| Box::pin(lone_founder::script(world)),
    },
    Scenario {
        name: "second-cluster",
        about: "a cluster of the same name takes a member's addresses while a client holds a lock",
        plan: three_servers,
        script: |world| Box::pin(second_cluster::script(world)),
    },
    Scenario {
        name: "restore",
        about: "a restored cluster starts while an old member and old holders live",
        plan: three_servers,
        script: |world| Box::pin(restore::script(world)),
    },
    Scenario {
        name: "restore-everywhere",
        about: "a backup is restored on every member; they start together, in turn, or with a different backup",
        plan: three_servers,
        script: |world| Box::pin(restore_everywhere::script(world)),
    },
    Scenario {
        name: "restore-behind-partition",
        about: "restored members that don't reach each other found at most one cluster",
        plan: three_servers,
        script: |world| Box::pin(restore_everywhere::behind_partition(world)),
    },
    Scenario {
        name: "former-disk",
        about: "a replaced disk returns beside a member that has missed a lock, the two elect no leader, and it is repaired",
        plan: repairing,
        script: |world| Box::pin(former_disk::script(world)),
    },
    Scenario {
        name: "three-regions",
        about: "three members 70, 140 and 220 ms apart keep a lock through the loss of each region",
        plan: || default_timeouts(3),
        script: |world| Box::pin(regions::script(world)),
    },
    Scenario {
        name: "five-in-regions",
        about: "five members in those three regions do the same",
        plan: || default_timeouts(5),
        script: |world| Box::pin(regions::script(world)),
    },
    Scenario {
        name: "lasting-cuts",
        about: "a connected majority serves while random other links stay cut, and only members that serve are ready",
        plan: || default_timeouts(5),
        script: |world| Box::pin(lasting_faults::cuts(world)),
    },
    Scenario {
        name: "slow-snapshot",
        about: "two of five are down and a third needs a slow snapshot: the leader stays until it has arrived",
        plan: || Plan { keep_entries: 0, ..default_timeouts(5) },
        script: |world| Box::pin(lasting_faults::slow_snapshot(world)),
    },
    Scenario {
        name: "former-leader-of-three",
        about: "a follower of the new leader gets no stale read index from the former one",
        plan: || default_timeouts(3),
        script: |world| Box::pin(former_leader::script(world)),
    },
    Scenario {
        name: "former-leader-of-five",
        about: "a former leader's last follower gets no stale read index from it",
        plan: || default_timeouts(5),
        script: |world| Box::pin(former_leader::script(world)),
    },
    Scenario {
        name: "preferred-leader",
        about: "the member with the highest priority leads, but not while it keeps restarting",
        plan: || Plan { preferred: 2, ..default_timeouts(3) },
        script: |world| Box::pin(preferred_leader::script(world)),
    },
    Scenario {
        name: "large-messages-lost",
        about: "heartbeats pass but entries don't: the leader gives way, and only members that serve are ready",
        plan: || default_timeouts(3),
        script: |world| Box::pin(lasting_faults::large_messages(world)),
    },
    Scenario {
        name: "two-lose-large-messages",
        about: "the entries of two members of five are lost: the second doesn't follow the first as leader",
        plan: || default_timeouts(5),
        script: |world| Box::pin(lasting_faults::large_messages_of_two(world)),
    },
    Scenario {
        name: "frozen-leader",
        about: "the leader freezes, and clients reach its successor about as soon as a plain caller does",
        plan: || default_timeouts(3),
        script: |world| Box::pin(frozen_leader::script(world)),
    },
    Scenario {
        name: "silent-members",
        about: "a client's member is killed, frozen or cut off: no call fails, and all goes on within a second",
        plan: || default_timeouts(3),
        script: |world| Box::pin(silent_members::script(world)),
    },
    Scenario {
        name: "second-silence",
        about: "the followers have each missed their leader once in this term, and still replace it promptly",
        plan: second_silence::plan,
        script: |world| Box::pin(second_silence::script(world)),
    },
    Scenario {
        name: "slow-disks",
        about: "every sync takes a second, and no numbered write fails",
        plan: || default_timeouts(3),
        script: |world| Box::pin(silent_members::slow_disks(world)),
    },
    Scenario {
        name: "late-batch",
        about: "a forwarded write arrives after its leader has lost the lead and won it again, and takes effect once",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::late_batch(world)),
    },
    Scenario {
        name: "repeated-batch",
        about: "a proxy delivers a forwarded write twice, and it takes effect once",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::repeated_batch(world)),
    },
    Scenario {
        name: "batch-in-snapshot",
        about: "a follower gets its own write only inside a snapshot, and doesn't send it again",
        plan: || Plan { snapshot_entries: 20, keep_entries: 0, ..default_timeouts(3) },
        script: |world| Box::pin(write_fates::batch_in_snapshot(world)),
    },
    Scenario {
        name: "batch-from-disk",
        about: "a follower gets its own write's entry without placements, and doesn't send it again",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::batch_from_disk(world)),
    },
    Scenario {
        name: "evicted-batch",
        about: "a follower learns its write's fate from an entry that has left the leader's cache",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::evicted_batch(world)),
    },
    Scenario {
        name: "refused-copy",
        about: "a restarted leader refuses the copy of a write that has committed, and it takes effect once",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::refused_copy(world)),
    },
    Scenario {
        name: "severed-unchecked",
        about: "the connection breaks under a write whose ticket names no term, and the follower sends no copy",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::severed_unchecked(world)),
    },
    Scenario {
        name: "overwritten-entry",
        about: "a leader's own write is lost with its term, and it sends the write to its successor",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::overwritten_entry(world)),
    },
    Scenario {
        name: "discarded-entry",
        about: "a leader drops its own write's entry for a snapshot that holds it, and doesn't propose it again",
        plan: || Plan { snapshot_entries: 20, keep_entries: 0, ..default_timeouts(3) },
        script: |world| Box::pin(write_fates::discarded_entry(world)),
    },
    Scenario {
        name: "discarded-batch",
        about: "the same happens to a forwarded write, whose follower doesn't send it again",
        plan: || Plan { snapshot_entries: 20, keep_entries: 0, ..default_timeouts(3) },
        script: |world| Box::pin(write_fates::discarded_batch(world)),
    },
    Scenario {
        name: "half-refused-batch",
        about: "a full state refuses half of a batch, whose answer is lost, and the rest takes effect once",
        plan: || default_timeouts(3),
        script: |world| Box::pin(write_fates::half_refused_batch(world)),
    },
    Scenario {
        name: "damaged-majority",
        about: "the two members with the last writes are damaged: they keep their files, and name the way out",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::majority(world)),
    },
    Scenario {
        name: "damaged-founder",
        about: "a lone founder loses power at each step of its repair, and founds no second cluster",
        plan: || Plan { servers: 1, ..repairing() },
        script: |world| Box::pin(damaged_disks::founder(world)),
    },
    Scenario {
        name: "damaged-identity",
        about: "a member that is quarantined, or lacks its member file, doesn't repair itself",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::identity(world)),
    },
    Scenario {
        name: "damaged-beside-other-instance",
        about: "a damaged member takes no snapshot from another cluster of the same name",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::other_instance(world)),
    },
    Scenario {
        name: "damaged-beside-former-members",
        about: "a damaged member takes no snapshot from members on disks with outdated voters",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::former_members(world)),
    },
    Scenario {
        name: "damaged-beside-rollback",
        about: "a damaged member keeps the commits that the rolled-back others lack",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::rollback(world)),
    },
    Scenario {
        name: "damaged-twice",
        about: "a member repairs itself once a day, unless an operator has deleted the evidence",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::twice(world)),
    },
    Scenario {
        name: "damaged-pair",
        about: "two of five members are damaged, one behind a slow transfer, and each returns at its own pace",
        plan: || Plan { servers: 5, ..repairing() },
        script: |world| Box::pin(damaged_disks::pair(world)),
    },
    Scenario {
        name: "damaged-without-room",
        about: "a member without room for its repair costs the leader no snapshot, and returns by using its reserve",
        plan: repairing,
        script: |world| Box::pin(damaged_disks::without_room(world)),
    },
    Scenario {
        name: "damaged-everywhere",
        about: "bits flip in all files of all running members, which write them anew",
        plan: || Plan { snapshot_entries: 30, ..repairing() },
        script: |world| Box::pin(damaged_disks::everywhere(world)),
    },
];

#[must_use]
pub fn by_name(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

impl Scenario {
    /// Runs the scenario on its own thread, with an optional planted mistake.
    ///
    /// # Errors
    /// Returns the first violation. A failed assertion or a panic in the scenario is reported under
    /// the checker name [`SCENARIO`].
    pub fn run(&'static self, seed: u64, bug: Option<Bug>) -> Result<(), Broken> {
        self.record(seed, bug).1.broken.into_iter().next().map_or(Ok(()), Err)
    }

    /// Like [`Scenario::run`], but returns the history and the whole verdict.
    #[must_use]
    pub fn record(&'static self, seed: u64, bug: Option<Bug>) -> (History, Verdict) {
        let told = move || {
            bugs::switch(bug);
            let mut runtime = Runtime::with_seed_and_config(seed, Config::default());
            runtime.set_time_limit(LONGEST);
            seeded::block_on(&runtime, async move {
                let world = World::start(&Plan { seed, ..(self.plan)() }, Recorder::simulated());
                let mut told = (self.script)(world.clone()).await;
                // A workload reads the keys itself, and its watchers stop at that revision.
                if told.is_ok() && world.recorder().read(|history| history.last_revision == 0) {
                    told = read_final_keyspace(&world).await;
                }
                world.record_logs();
                let history = world.recorder().finish();
                world.end().await;
                if let Err(what) = told {
                    return failed(history, what);
                }
                let verdict = checkers::check(&history);
                (history, verdict)
            })
        };
        let thread = std::thread::Builder::new().stack_size(crate::run::STACK).spawn(told);
        match thread.map(|thread| thread.join()) {
            Ok(Ok(ended)) => ended,
            Ok(Err(_)) => failed(History::default(), "it panicked".to_owned()),
            Err(error) => failed(History::default(), error.to_string()),
        }
    }
}

fn failed(history: History, what: String) -> (History, Verdict) {
    let broken = vec![Broken { checker: SCENARIO, at: history.end, what }];
    (history, Verdict { broken, ..Verdict::default() })
}

fn three_servers() -> Plan {
    Plan { clients: 3, ..Plan::default() }
}

fn repairing() -> Plan {
    Plan { repairs: true, ..three_servers() }
}

fn default_timeouts(servers: u8) -> Plan {
    Plan { servers, election_timeout_ms_max: 500, ..three_servers() }
}

/// Records the final keyspace.
async fn read_final_keyspace(world: &World) -> Result<(), String> {
    let servers = world.servers();
    let reading = async move { whole_keyspace(&client(&servers, DEADLINE)?).await };
    let (found, revision) = world.on_client(ABOVE, reading).await?;
    world.recorder().last(found, revision);
    Ok(())
}
