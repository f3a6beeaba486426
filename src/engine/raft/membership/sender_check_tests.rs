//! Tests whom a member refuses, and what it learns from the others.

use ringfence_proto::storage::Origin;

use super::*;
use crate::{
    DataPlace, MemoryDisk, codec,
    tests::fixtures::{CLUSTER, log_id, open_disk},
};

/// Returns the admission of member 1.
async fn member(instance: u64, founding: u64, takes_part: bool) -> Admission {
    let disk = open_disk(1, DataPlace::Memory(MemoryDisk::new())).unwrap();
    let change = disk.identity.change(|identity| {
        identity.instance = instance;
        identity.takes_part = takes_part;
        identity.origin = Some(Origin { founding, ..Origin::default() });
    });
    change.await.unwrap();
    Admission {
        cluster: CLUSTER,
        node: 1,
        instance: disk.identity.instance.clone(),
        disks: DiskRecords::open(&disk).await,
        participation: Participation::open(&disk).await.unwrap(),
        alarms: Alarms::default(),
        foreign_history: ForeignHistory::default(),
        outdated: Mutex::default(),
    }
}

fn sender(instance: u64) -> pb::Sender {
    pb::Sender { cluster: CLUSTER, node: 2, to: 1, disk: 2, instance, ..pb::Sender::default() }
}

#[tokio::test]
async fn a_request_must_name_this_cluster_and_this_member() {
    let member = member(7, 0, true).await;
    member.check(Some(&sender(7))).unwrap();
    member.check(None).unwrap_err();
    member.check(Some(&pb::Sender { cluster: CLUSTER + 1, ..sender(7) })).unwrap_err();
    member.check(Some(&pb::Sender { to: 3, ..sender(7) })).unwrap_err();
}

#[tokio::test]
async fn two_ids_conflict_only_if_both_are_known() {
    for (own, other, conflicts) in [(7, 7, false), (7, 8, true), (7, 0, false), (0, 8, false), (0, 0, false)] {
        let of_instance = member(own, 0, true).await;
        assert_eq!(of_instance.check(Some(&sender(other))).is_err(), conflicts, "instances {own} and {other}");
        assert_eq!(of_instance.alarms.list().len(), usize::from(conflicts));

        let restored = pb::Sender { founding: other, ..sender(0) };
        assert_eq!(
            member(0, own, true).await.check(Some(&restored)).is_err(),
            conflicts,
            "foundings {own} and {other}"
        );
    }
}

#[tokio::test]
async fn only_a_sender_with_an_instance_tells_a_new_member_that_the_cluster_exists() {
    for (own, other, told_by) in [(0, 7, Some(2)), (0, 0, None), (7, 7, None)] {
        let member = member(own, 0, false).await;
        member.check(Some(&sender(other))).unwrap();
        assert_eq!(member.participation.contacted_by(), told_by, "instances {own} and {other}");
    }
}

#[tokio::test]
async fn a_sender_without_a_disk_id_is_refused_and_reported_for_a_while() {
    let member = member(7, 0, true).await;
    assert_eq!(member.outdated(), None);
    let refusal = member.check(Some(&pb::Sender { disk: 0, ..sender(7) })).unwrap_err();
    assert!(refusal.message().contains("member 2 runs a version before 0.8"), "{refusal}");
    assert_eq!(member.outdated(), Some(2));
    member.outdated.lock().as_mut().unwrap().1 -= ALARM_LASTS;
    assert_eq!(member.outdated(), None);
}

#[tokio::test]
async fn only_its_own_cluster_quarantines_a_member_that_takes_part() {
    let newer_disk = DiskRecord { node: 1, disk: 9, since: Some(codec::log_id_to(&log_id(1, 5))) };
    for (own, other, takes_part, is_refused, stage) in [
        (7, 7, true, false, Stage::Quarantined),
        (0, 0, true, false, Stage::Quarantined),
        (7, 0, true, true, Stage::TakesPart),
        (7, 7, false, false, Stage::Blank),
    ] {
        let member = member(own, 0, takes_part).await;
        let checked = member.check(Some(&pb::Sender { to_disk: Some(newer_disk), ..sender(other) }));
        assert_eq!(
            (checked.is_err(), member.participation.stage()),
            (is_refused, stage),
            "instances {own} and {other}"
        );
    }
}
