//! Members with damaged files. Each scenario sets one trap for the repair, in which a wrong repair
//! would destroy the last copy of a write, or make a second cluster.

use std::time::Duration;

use ringfence_client::Client;
use ringfence_consensus::{AlarmKind, Membership as _};
use ringfence_raft::MemoryDisk;
use tokio::time::sleep;

use super::steps::{ABOVE, DEADLINE, add_voter, agreed, alarm, force_voter, said, same_state, until_true};
use crate::world::{Kept, Setup, World, endpoint};

/// The member that is damaged, unless the scenario damages several.
const DAMAGED: u64 = 3;
const OTHERS: [u64; 2] = [1, 2];
/// The number of durable steps of a repair on a simulated disk.
const STEPS: u32 = 6;
/// A damaged member gives up within this time.
const PATIENCE: Duration = Duration::from_secs(30);

/// Two members have the last writes, and both are damaged. Their files must stay.
pub(super) async fn majority(world: World) -> Result<(), String> {
    begin(&world).await?;
    world.kill(DAMAGED, Kept::Nothing);
    write(&world, &OTHERS, 50).await?;
    let flipped = OTHERS.map(|id| world.damage_record(id));
    world.servers().into_iter().for_each(|id| _ = world.boot(id));
    for id in OTHERS {
        expect_refusal(&world, id, "restore").await?;
    }
    for (id, index) in OTHERS.into_iter().zip(flipped) {
        world.mend_record(id, index.ok_or("the log is empty")?);
        world.boot(id);
    }
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// The only founder of a grown cluster loses power at each step of its repair, and then starts
/// while the others are down.
pub(super) async fn founder(world: World) -> Result<(), String> {
    world.on_client(ABOVE, agreed(vec![1], 0)).await?;
    let joined = [world.new_server(), world.new_server()];
    for id in joined {
        force_voter(&world, 1, id).await?;
    }
    begin(&world).await?;
    for step in 0..STEPS {
        write(&world, &world.servers(), 3).await?;
        world.on_client(ABOVE, same_state(world.servers())).await?;
        // The founder may apply entries before its own disk has them.
        sleep(Duration::from_secs(1)).await;
        world.damage_record(1).ok_or("the log is empty")?;
        disk(&world, 1)?.crash_in_repair_after(Some(step));
        world.boot(1);
        until_true("the power cut", || !world.is_up(1)).await?;
        joined.into_iter().for_each(|id| _ = world.kill(id, Kept::All));
        world.boot(1);
        sleep(Duration::from_secs(3)).await;
        if world.takes_part(1) {
            return Err(format!("after step {step} of its repair, the founder has founded a second cluster"));
        }
        joined.into_iter().for_each(|id| _ = world.boot(id));
        expect_repair(&world, 1).await?;
    }
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// The damaged log hides a quarantine, or the file that names the member is damaged too.
pub(super) async fn identity(world: World) -> Result<(), String> {
    begin(&world).await?;
    world.misapply(DAMAGED);
    write(&world, &OTHERS, 5).await?;
    alarm(&world, DAMAGED, AlarmKind::Quarantined).await?;
    sleep(Duration::from_secs(1)).await;
    world.damage_record(DAMAGED);
    world.boot(DAMAGED);
    expect_refusal(&world, DAMAGED, "it is quarantined").await?;
    disk(&world, DAMAGED)?.damage_member_file();
    world.boot(DAMAGED);
    expect_refusal(&world, DAMAGED, ".member").await?;
    world.lose_disk(DAMAGED);
    world.boot(DAMAGED);
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// Another cluster of the same name runs at the other members' addresses.
pub(super) async fn other_instance(world: World) -> Result<(), String> {
    begin(&world).await?;
    world.recorder().fault("twin", "A second cluster of the same name takes the addresses of servers 1 and 2", true);
    let own = [1, 2, DAMAGED].map(|id| world.take_disk(id));
    for id in world.servers() {
        world.reset(id, Setup::Stranger);
        world.boot(id);
    }
    write(&world, &world.servers(), 50).await?;
    world.return_disk(DAMAGED, &own[2], Setup::Member);
    world.damage_record(DAMAGED);
    world.boot(DAMAGED);
    expect_refusal(&world, DAMAGED, "no leader").await?;
    return_others(&world, &own[..2], Setup::Member);
    expect_repair(&world, DAMAGED).await
}

/// Two members run on disks from before a change of the voters, and have a longer log by now.
pub(super) async fn former_members(world: World) -> Result<(), String> {
    begin(&world).await?;
    let old = [disk(&world, 1)?.copy(), disk(&world, 2)?.copy()];
    let added = world.new_server();
    add_voter(&world, 1, added).await?;
    write(&world, &world.servers(), 3).await?;
    world.on_client(ABOVE, same_state(world.servers())).await?;
    world.kill(added, Kept::All);
    world.damage_record(DAMAGED);
    let own = OTHERS.map(|id| world.take_disk(id));
    return_others(&world, &old, Setup::Stranger);
    write(&world, &OTHERS, 50).await?;
    world.boot(DAMAGED);
    expect_refusal(&world, DAMAGED, "outdated list of members").await?;
    return_others(&world, &own, Setup::Member);
    world.boot(added);
    expect_repair(&world, DAMAGED).await
}

/// The two other members are rolled back, so the damaged files have the last copy of some writes.
pub(super) async fn rollback(world: World) -> Result<(), String> {
    begin(&world).await?;
    let old = [disk(&world, 1)?.copy(), disk(&world, 2)?.copy()];
    write(&world, &world.servers(), 30).await?;
    world.on_client(ABOVE, same_state(world.servers())).await?;
    let flipped = world.damage_record(DAMAGED).ok_or("the log is empty")?;
    let own = OTHERS.map(|id| world.take_disk(id));
    return_others(&world, &old, Setup::Stranger);
    world.boot(DAMAGED);
    expect_refusal(&world, DAMAGED, "rolled back").await?;
    // Their log now passes the damaged one.
    write(&world, &OTHERS, 50).await?;
    world.boot(DAMAGED);
    expect_refusal(&world, DAMAGED, "rolled back").await?;
    return_others(&world, &own, Setup::Member);
    world.mend_record(DAMAGED, flipped);
    world.boot(DAMAGED);
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// A disk is damaged again on the day of its repair.
pub(super) async fn twice(world: World) -> Result<(), String> {
    begin(&world).await?;
    for moved in 0..2 {
        write(&world, &world.servers(), 3).await?;
        world.on_client(ABOVE, same_state(world.servers())).await?;
        world.damage_record(DAMAGED);
        world.boot(DAMAGED);
        until_true("the repair or its refusal", || world.takes_part(DAMAGED) || !world.is_up(DAMAGED)).await?;
        if world.takes_part(DAMAGED) == (moved == 1) {
            return Err(format!("the member must repair itself exactly once a day: {:?}", world.failure(DAMAGED)));
        }
    }
    disk(&world, DAMAGED)?.delete_evidence();
    expect_repair(&world, DAMAGED).await
}

/// The leader needs longer for one member's snapshot than a damaged member waits without news.
/// Meanwhile a second member starts on damaged files. Neither may exit, or wait for the other.
pub(super) async fn pair(world: World) -> Result<(), String> {
    const CHUNK_TIME: Duration = Duration::from_secs(25);
    let [slow, quick] = [4, 5];
    begin(&world).await?;
    world.on_client(ABOVE, same_state(world.servers())).await?;
    // A member may apply entries before its own disk has them.
    sleep(Duration::from_secs(1)).await;
    for id in [slow, quick] {
        world.damage_record(id).ok_or("the log is empty")?;
    }
    write(&world, &[1, 2, 3], 3).await?;
    world.slow_snapshots(CHUNK_TIME);
    world.boot(slow);
    sleep(Duration::from_secs(3)).await;
    // Only the chunk that is under way stays slow.
    world.slow_snapshots(Duration::ZERO);
    world.boot(quick);
    until_true("the quick repair", || world.takes_part(quick) || !world.is_up(quick)).await?;
    if world.takes_part(slow) {
        return Err(format!("server {quick} has waited for the transfer to server {slow}"));
    }
    until_true("the slow repair", || world.takes_part(slow) || !world.is_up(slow)).await?;
    if let Some(why) = world.failure(slow).or(world.failure(quick)) {
        return Err(format!("a damaged member has exited, although its leader commits: {why}"));
    }
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// A supervisor restarts a member whose disk has no room for the repair. Then the operator frees
/// less than the reserve.
pub(super) async fn without_room(world: World) -> Result<(), String> {
    begin(&world).await?;
    world.on_client(ABOVE, same_state(world.servers())).await?;
    sleep(Duration::from_secs(1)).await;
    world.damage_record(DAMAGED).ok_or("the log is empty")?;
    write(&world, &OTHERS, 3).await?;
    let snapshots = || OTHERS.map(|id| world.node(id).map(|node| node.status().snapshot));
    let before = snapshots();
    disk(&world, DAMAGED)?.set_room(1 << 20);
    for _ in 0..2 {
        world.boot(DAMAGED);
        expect_refusal(&world, DAMAGED, "no room").await?;
    }
    if snapshots() != before {
        return Err("the leader has written a snapshot for a member without room".to_owned());
    }
    disk(&world, DAMAGED)?.set_room(32 << 20);
    world.boot(DAMAGED);
    until_true("the repair", || world.takes_part(DAMAGED)).await?;
    if !world.node(DAMAGED).is_some_and(|node| node.status().disk_full) {
        return Err("the repair hasn't needed the reserve".to_owned());
    }
    disk(&world, DAMAGED)?.set_room(1 << 40);
    expect_repair(&world, DAMAGED).await
}

/// Bits flip in all files of all running members. Each must write its files anew by itself.
pub(super) async fn everywhere(world: World) -> Result<(), String> {
    begin(&world).await?;
    write(&world, &world.servers(), 70).await?;
    world.on_client(ABOVE, same_state(world.servers())).await?;
    for id in world.servers() {
        let disk = disk(&world, id)?;
        if !(world.flip_record(id, 2).is_some() && disk.damage_snapshot() && disk.damage_member_file()) {
            return Err(format!("server {id} lacks a file to damage"));
        }
    }
    for id in world.servers() {
        let disk = disk(&world, id)?;
        until_true("the new files", || !disk.is_damaged()).await?;
        alarm(&world, id, AlarmKind::Repaired).await?;
    }
    world.servers().into_iter().for_each(|id| _ = world.kill(id, Kept::Nothing));
    world.servers().into_iter().for_each(|id| _ = world.boot(id));
    write(&world, &world.servers(), 1).await?;
    world.on_client(ABOVE, same_state(world.servers())).await
}

/// Waits until all members know the cluster's instance, without which none repairs itself.
async fn begin(world: &World) -> Result<(), String> {
    write(world, &world.servers(), 1).await?;
    until_true("the instance id on all servers", || world.all_know_instance()).await
}

async fn write(world: &World, servers: &[u64], count: u32) -> Result<(), String> {
    let servers = servers.to_vec();
    world.on_client(ABOVE, agreed(servers.clone(), 0)).await?;
    let now = world.recorder().now();
    let writes = async move {
        // The checkers see no log of a second cluster, so they would miss a session there.
        let builder = Client::builder(servers.iter().map(|id| endpoint(*id))).deadline(DEADLINE);
        let client = builder.numbered_writes(false).build().map_err(said)?;
        for number in 0..count {
            client.kv().put(format!("key {number}"), format!("{now}")).await.map_err(said)?;
        }
        Ok(())
    };
    world.on_client(ABOVE, writes).await
}

fn disk(world: &World, id: u64) -> Result<MemoryDisk, String> {
    world.disk(id).ok_or_else(|| format!("there is no server {id}"))
}

/// Starts the two other members on these disks.
fn return_others(world: &World, disks: &[MemoryDisk], setup: Setup) {
    for (id, disk) in OTHERS.into_iter().zip(disks) {
        world.return_disk(id, disk, setup);
    }
    OTHERS.into_iter().for_each(|id| _ = world.boot(id));
}

/// Checks that a member keeps its files, and exits with a message that has these words.
async fn expect_refusal(world: &World, id: u64, words: &str) -> Result<(), String> {
    let moved = disk(world, id)?.logs_moved_aside();
    sleep(PATIENCE).await;
    match world.failure(id) {
        _ if disk(world, id)?.logs_moved_aside() > 0 || moved > 0 => Err(format!("server {id} has moved its files")),
        Some(why) if why.contains(words) => Ok(()),
        other => Err(format!("server {id} must exit with `{words}`, but has {other:?}")),
    }
}

/// Starts a damaged member unless it runs, waits for its repair, and deletes the evidence.
async fn expect_repair(world: &World, id: u64) -> Result<(), String> {
    world.boot(id);
    until_true("the repair", || world.takes_part(id)).await?;
    alarm(world, id, AlarmKind::Repaired).await?;
    if disk(world, id)?.logs_moved_aside() != 1 {
        return Err(format!("server {id} hasn't kept its damaged files"));
    }
    disk(world, id)?.delete_evidence();
    world.on_client(ABOVE, same_state(world.servers())).await
}
