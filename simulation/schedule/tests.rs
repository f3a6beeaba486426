//! Tests that draw, print, parse and shrink schedules.

use std::collections::BTreeSet;

use super::{shrink::Shrink, *};

const SEEDS: u64 = 400;

fn drawn() -> impl Iterator<Item = Schedule> {
    let both = |seed, profile| [Some(60), None].map(|seconds| Schedule::of_seed(seed, Some(profile), seconds));
    Profile::all().flat_map(move |profile| (1..=SEEDS).flat_map(move |seed| both(seed, profile)))
}

#[test]
fn a_printed_schedule_parses_back() {
    for schedule in drawn() {
        let text = schedule.to_string();
        assert_eq!(text.parse::<Schedule>().as_ref(), Ok(&schedule), "{text}");
    }
}

#[test]
fn a_schedule_depends_only_on_its_seed() {
    let texts: BTreeSet<String> =
        (1..=SEEDS).map(|seed| Schedule::draw(seed, Profile::Default, 60).to_string()).collect();
    assert_eq!(texts.len() as u64, SEEDS);
    assert!((1..=SEEDS).all(|seed| texts.contains(&Schedule::draw(seed, Profile::Default, 60).to_string())));
}

#[test]
fn every_kind_of_fault_and_every_happening_is_drawn() {
    let mut kinds: BTreeSet<&str> = Fault::KINDS.iter().map(|(kind, _)| *kind).collect();
    let mut happenings: BTreeSet<_> = text::happenings().collect();
    let profiles = [Profile::Default, Profile::Fates, Profile::Lies, Profile::Sets, Profile::Damage];
    let seeds = profiles.into_iter().flat_map(|profile| (1..=SEEDS).map(move |seed| (seed, profile)));
    for timed in seeds.flat_map(|(seed, profile)| Schedule::draw(seed, profile, 60).faults) {
        kinds.remove(timed.fault.kind());
        if let When::On { happening, .. } = timed.when {
            happenings.remove(&happening);
        }
    }
    assert!(kinds.is_empty(), "never drawn: {kinds:?}");
    assert!(happenings.is_empty(), "never drawn: {happenings:?}");
}

#[test]
fn consecutive_seeds_have_every_profile_and_most_are_small() {
    for first in [1, 7_310_027] {
        let drawn: BTreeSet<Profile> = (first..first + 280).map(Profile::of_seed).collect();
        assert_eq!(drawn, Profile::all().collect());
        let small = (first..first + 280).filter(|seed| Schedule::of_seed(*seed, None, None).is_small).count();
        assert!((260..275).contains(&small), "{small}");
    }
}

#[test]
fn faults_lie_within_the_run_and_are_in_order() {
    for schedule in drawn() {
        let ids: Vec<u32> = schedule.faults.iter().map(|timed| timed.id).collect();
        assert_eq!(ids, (1..).take(ids.len()).collect::<Vec<u32>>());
        let times = schedule.faults.iter().map(|timed| if let When::At(ms) = timed.when { ms } else { 60_000 });
        assert!(times.clone().is_sorted() && times.clone().all(|ms| ms <= 60_000), "{schedule}");
        assert!((2..=16).contains(&schedule.clients) && [3, 5].contains(&schedule.servers));
    }
}

#[test]
fn clocks_stay_within_the_allowance_unless_the_profile_says_otherwise() {
    let rates = |profile| {
        let faults = (1..=SEEDS).flat_map(move |seed| Schedule::draw(seed, profile, 60).faults);
        faults.filter_map(|timed| if let Fault::Clock { ppm, .. } = timed.fault { Some(ppm.abs()) } else { None })
    };
    assert!(rates(Profile::Default).all(|ppm| ppm <= draw::ALLOWED_PPM));
    assert!(rates(Profile::Drift).any(|ppm| ppm > 10 * draw::ALLOWED_PPM));
    assert_eq!(rates(Profile::Calm).count(), 0);
}

#[test]
fn a_calm_seed_has_no_faults_and_some_default_seeds_have_many() {
    let counts = |profile| (1..=SEEDS).map(move |seed| Schedule::draw(seed, profile, 60).faults.len());
    assert_eq!(counts(Profile::Calm).max(), Some(0));
    assert!(counts(Profile::Default).any(|count| count > 100));
    assert!(counts(Profile::Default).any(|count| count < 5));
}

#[test]
fn a_malformed_schedule_is_refused_with_its_line() {
    let wrong = [
        ("servers many", "line 1: `many` is no number"),
        ("colour red", "line 1: `colour` is no setting"),
        ("seed 1\n1 at 5 kill whom=2 kept=nothing", "line 2: no `down_ms=`"),
        ("1 at 5 kill whom=2 kept=nothing down_ms=1 up_ms=2", "line 1: kill has no `up_ms`"),
        ("1 at 5 tickle whom=2", "line 1: `tickle` is no fault"),
        ("1 on full-moon 3 after 0 add", "line 1: `full-moon` is no known event"),
        ("1 on led 3 add", "line 1: `on led 3 add` is no trigger"),
        ("1 at 5 pause whom=somebody ms=1", "line 1: whom: `somebody` is no server"),
        ("profile cosy", "line 1: `cosy` is no profile"),
        ("1", "line 1: `` is no trigger"),
        ("seed", "line 1: `seed` has no value"),
    ];
    for (text, expected) in wrong {
        let why = text.parse::<Schedule>().expect_err(text);
        assert!(why.starts_with(expected), "{text:?}: {why}");
    }
}

#[test]
fn comments_and_empty_lines_are_skipped() {
    let text = "# The leader crashes.\n\nseed 7 # the first that showed it\n 4 at 10 add\n";
    let schedule: Schedule = text.parse().expect("a schedule");
    assert_eq!((schedule.seed, schedule.faults.len()), (7, 1));
}

#[test]
fn a_peer_is_the_leader_or_its_first_follower() {
    let peer = |leader, there| Whom::Peer.among(&[1, 2, 3], leader, Some(there));
    assert_eq!(
        [peer(Some(1), 3), peer(Some(1), 1), peer(Some(2), 2), peer(None, 2)],
        [Some(1), Some(2), Some(1), None]
    );
}

/// Shrinks a schedule. Calls the predicate `fails` instead of running a world.
fn shrunk(schedule: Schedule, mut fails: impl FnMut(&Schedule) -> bool) -> (Schedule, u32) {
    assert!(fails(&schedule), "it must fail to begin with");
    Shrink::run(schedule, 10_000, &mut fails, &mut |_, _| {})
}

fn busy() -> Schedule {
    let drawn = (1..).map(|seed| Schedule::draw(seed, Profile::Five, 60));
    drawn.into_iter().find(|schedule| schedule.faults.len() > 80 && schedule.clients > 4).expect("there are such")
}

#[test]
fn shrinking_finds_the_two_faults_that_matter() {
    let schedule = busy();
    let count = schedule.faults.len();
    let culprits = [schedule.faults[7].id, schedule.faults[count - 3].id];
    let has = |schedule: &Schedule, id: u32| schedule.faults.iter().any(|timed| timed.id == id);
    let (smallest, tried) = shrunk(schedule, |schedule| culprits.iter().all(|id| has(schedule, *id)));
    let left: Vec<u32> = smallest.faults.iter().map(|timed| timed.id).collect();
    assert_eq!(left, culprits);
    assert_eq!((smallest.seconds, smallest.clients, smallest.servers), (1, 2, 3));
    assert!(tried < 300, "{tried} candidates");
}

#[test]
fn shrinking_shortens_faults_while_they_still_cause_the_failure() {
    let mut schedule = Schedule::quiet(1, Profile::Default);
    let pause = Fault::Pause { whom: Whom::Leader, ms: Ms(8000) };
    schedule.faults.push(Timed { id: 9, when: When::At(2000), fault: pause });
    let long_enough = |timed: &Timed| matches!(timed.fault, Fault::Pause { ms, .. } if ms.0 >= 1000);
    let (smallest, _) = shrunk(schedule, |schedule| schedule.seconds >= 17 && schedule.faults.iter().any(long_enough));
    assert_eq!(smallest.seconds, 17);
    assert_eq!(smallest.faults[0].fault, Fault::Pause { whom: Whom::Leader, ms: Ms(1000) });
}

#[test]
fn shrinking_removes_all_faults_if_none_matters() {
    let (smallest, _) = shrunk(busy(), |_| true);
    assert_eq!(smallest.faults, []);
}

#[test]
fn shrinking_gives_up_in_time() {
    let mut runs = 0;
    let mut fails = |_: &Schedule| {
        runs += 1;
        runs % 2 == 0
    };
    let (_, tried) = Shrink::run(busy(), 20, &mut fails, &mut |_, _| {});
    assert_eq!((tried, runs), (20, 20));
}

#[test]
fn shrinking_keeps_only_the_limit_that_matters() {
    let schedule = Schedule { limits: limits::names().map(|name| (name, 3)).collect(), ..busy() };
    let (smallest, _) = shrunk(schedule, |schedule| schedule.limits.contains_key("page-bytes"));
    assert_eq!(smallest.limits, [("page-bytes", 3)].into());
}
