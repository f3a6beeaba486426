//! Tests the rules by which restored members agree on one founder.

use super::*;

const BACKUP: u64 = 7;
const OTHER_BACKUP: u64 = 8;

fn origin(backup: u64) -> Origin {
    Origin { backup, ..Origin::default() }
}

fn pledge(candidate: u64) -> Pledge {
    Pledge { candidate, founding: 100 + candidate, ..Pledge::default() }
}

fn standing(stage: Stage, backup: u64) -> Standing {
    Standing { stage: stage.into(), origin: (backup != 0).then(|| origin(backup)), pledge: None }
}

fn blank() -> Standing {
    standing(Stage::Blank, 0)
}

fn restored() -> Standing {
    standing(Stage::Restored, BACKUP)
}

fn pledged(standing: Standing, candidate: u64) -> Standing {
    Standing { pledge: Some(pledge(candidate)), ..standing }
}

fn round<const N: usize>(answers: [(u64, Standing); N], silent: &[u64]) -> Round {
    Round { answers: answers.into(), silent: silent.to_vec() }
}

#[test]
fn the_lowest_restored_member_stands_unless_a_cluster_exists() {
    for (other, answer, expected) in [
        (1, blank(), Next::Stand),
        (3, restored(), Next::Stand),
        (1, pledged(restored(), 4), Next::Stand),
        (1, restored(), Next::Follow(1)),
        (1, pledged(restored(), 1), Next::Follow(1)),
        (3, standing(Stage::TakesPart, BACKUP), Next::Follow(3)),
        (1, standing(Stage::Restored, OTHER_BACKUP), Next::Refuse(1)),
        (3, standing(Stage::TakesPart, OTHER_BACKUP), Next::Refuse(3)),
        (3, standing(Stage::TakesPart, 0), Next::Refuse(3)),
    ] {
        let round = round([(other, answer)], &[]);
        assert_eq!(next(2, &origin(BACKUP), None, &round), expected);
        assert_eq!(drops(2, &pledge(2), &round), expected != Next::Stand, "{expected:?}");
    }
}

#[test]
fn a_candidate_founds_only_with_the_pledges_of_a_majority() {
    let next = |round| next(1, &origin(BACKUP), Some(&pledge(1)), &round);
    let own = || pledged(blank(), 1);
    let earlier = Standing { pledge: Some(Pledge { founding: 5, ..pledge(1) }), ..blank() };
    assert_eq!(next(round([], &[])), Next::Found, "it lists only itself");
    assert_eq!(next(round([], &[2])), Next::AwaitMajority);
    assert_eq!(next(round([(2, own()), (3, blank())], &[])), Next::Found);
    assert_eq!(next(round([(3, own())], &[2])), Next::FoundLater);
    assert_eq!(next(round([(3, own())], &[2, 4])), Next::AwaitMajority);
    assert_eq!(next(round([(3, own()), (4, blank())], &[2])), Next::AwaitMajority);
    assert_eq!(next(round([(3, pledged(blank(), 2))], &[2])), Next::AwaitMajority);
    assert_eq!(next(round([(2, earlier), (3, restored())], &[])), Next::AwaitMajority);
    let odd = || standing(Stage::Restored, OTHER_BACKUP);
    assert_eq!(next(round([(2, odd()), (3, odd())], &[])), Next::Refuse(2));
    assert_eq!(next(round([(2, odd())], &[3])), Next::AwaitMajority);
}

#[test]
fn a_member_that_has_seen_a_cluster_needs_an_answer_from_all() {
    let seen = Origin { has_seen_cluster: true, ..origin(BACKUP) };
    let answers = || [(3, pledged(blank(), 1))];
    assert_eq!(next(1, &seen, Some(&pledge(1)), &round(answers(), &[2])), Next::AwaitCluster);
    assert_eq!(next(1, &seen, Some(&pledge(1)), &round(answers(), &[])), Next::Found, "that cluster is gone");
    let overwritten = Origin { founding: 5, ..seen.clone() };
    assert_eq!(next(1, &overwritten, Some(&pledge(1)), &round(answers(), &[])), Next::AwaitCluster);

    let witness = Standing { origin: Some(seen), ..restored() };
    let proofs = [witness, standing(Stage::TakesPart, 0), standing(Stage::Quarantined, 0), restored(), blank()];
    assert_eq!(proofs.map(|answer| round([(3, answer)], &[]).proves_cluster()), [true, true, true, false, false]);
}

#[test]
fn a_member_gives_one_pledge_and_only_to_a_candidate() {
    let candidate = |id| pledged(restored(), id);
    let overwritten = Standing { origin: Some(Origin { founding: 5, ..origin(BACKUP) }), ..restored() };
    for (own, caller, asked, gives) in [
        (blank(), 3, candidate(3), true),
        (restored(), 1, candidate(1), true),
        (restored(), 3, candidate(3), false),
        (standing(Stage::Restored, OTHER_BACKUP), 1, candidate(1), false),
        (standing(Stage::TakesPart, BACKUP), 1, candidate(1), false),
        (overwritten, 1, candidate(1), false),
        (pledged(blank(), 3), 1, candidate(1), false),
        (candidate(2), 1, candidate(1), false),
        (blank(), 1, restored(), false),
        (blank(), 3, candidate(1), false),
    ] {
        assert_eq!(pledge_to(2, &own, caller, &asked), gives.then(|| pledge(caller)).as_ref(), "{own:?} {asked:?}");
    }
}

#[test]
fn a_pledge_lasts_until_its_candidate_has_withdrawn() {
    let drops = |round| drops(3, &pledge(2), &round);
    assert!(!drops(round([(1, pledged(restored(), 1))], &[2])));
    assert!(!drops(round([(2, pledged(restored(), 2))], &[])));
    assert!(!drops(round([(2, pledged(standing(Stage::TakesPart, BACKUP), 2))], &[])));
    assert!(drops(round([(2, restored())], &[])));
    assert!(drops(round([(2, pledged(restored(), 1))], &[])));
    assert_eq!(next(3, &origin(BACKUP), Some(&pledge(2)), &round([(4, blank())], &[2])), Next::Follow(2));
}
