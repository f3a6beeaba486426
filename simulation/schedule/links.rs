//! Computes the links that a fault cuts.

use std::collections::BTreeSet;

use super::{Fault, Ms, Whom};
use crate::history::{Machine, Server};

/// A directed link between two machines.
pub type Link = (Machine, Machine);

/// Returns all links between the two sides, in both directions.
pub(super) fn between(one: &[Machine], other: &[Machine]) -> Vec<Link> {
    one.iter().flat_map(|one| other.iter().flat_map(|other| [(*one, *other), (*other, *one)])).collect()
}

/// Returns all links between the machines in `side` and the other machines in `all`, in both
/// directions.
pub(super) fn around(side: &[Machine], all: &[Machine]) -> Vec<Link> {
    let rest: Vec<Machine> = all.iter().copied().filter(|machine| !side.contains(machine)).collect();
    between(side, &rest)
}

/// Returns the links that a fault cuts, and for how long. The list is empty if the fault's server
/// doesn't exist. Returns `None` for a fault that doesn't cut links.
pub(super) fn cut_by(
    fault: &Fault,
    all: &[Machine],
    server: impl Fn(Whom) -> Option<Server>,
) -> Option<(Vec<Link>, Ms)> {
    let server = |whom: Whom| server(whom).map(Machine::Server);
    let apart = |side: &[Whom], clients: &[u32]| {
        let servers: BTreeSet<Machine> = side.iter().filter_map(|whom| server(*whom)).collect();
        let side = servers.iter().copied().chain(clients.iter().copied().map(Machine::Client));
        if servers.is_empty() { Vec::new() } else { around(&Vec::from_iter(side), all) }
    };
    let servers: Vec<Machine> = all.iter().copied().filter(|one| matches!(one, Machine::Server(_))).collect();
    let out = |whom: Whom| {
        let to = |from: Machine| all.iter().copied().filter(move |to| *to != from).map(move |to| (from, to));
        server(whom).into_iter().flat_map(to).collect::<Vec<Link>>()
    };
    Some(match fault {
        Fault::Alone { whom, clients, ms } => (apart(&[*whom], clients), *ms),
        Fault::Split { side, clients, ms } => (apart(side, clients), *ms),
        Fault::Mute { whom, ms } => (out(*whom), *ms),
        Fault::Deaf { whom, ms } => (out(*whom).into_iter().map(|(from, to)| (to, from)).collect(), *ms),
        Fault::Bridge { middle, ms } => match server(*middle) {
            Some(middle) => {
                let others = servers.iter().copied().filter(|other| *other != middle);
                let half = |first: usize| Vec::from_iter(others.clone().skip(first).step_by(2));
                (between(&half(0), &half(1)), *ms)
            }
            None => (Vec::new(), *ms),
        },
        Fault::Apart { whom, ms } => (around(server(*whom).as_slice(), &servers), *ms),
        Fault::Stranded { client, ms } => (around(&[Machine::Client(*client)], all), *ms),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    const S: fn(Server) -> Machine = Machine::Server;
    const C: fn(u32) -> Machine = Machine::Client;

    fn cut(fault: &Fault) -> BTreeSet<Link> {
        let all = [S(1), S(2), S(3), C(1), C(2)];
        let server = |whom: Whom| whom.among(&[1, 2, 3], Some(2), None);
        cut_by(fault, &all, server).expect("a fault of links").0.into_iter().collect()
    }

    #[test]
    fn a_side_keeps_its_clients() {
        let alone = cut(&Fault::Alone { whom: Whom::Leader, clients: vec![2], ms: Ms(1) });
        assert_eq!(alone, between(&[S(2), C(2)], &[S(1), S(3), C(1)]).into_iter().collect());
        let split = cut(&Fault::Split { side: vec![Whom::Leader, Whom::Server(2)], clients: vec![], ms: Ms(1) });
        assert_eq!(split, around(&[S(2)], &[S(1), S(2), S(3), C(1), C(2)]).into_iter().collect());
    }

    #[test]
    fn a_server_that_is_apart_keeps_all_clients() {
        let apart = cut(&Fault::Apart { whom: Whom::Leader, ms: Ms(1) });
        assert_eq!(apart, between(&[S(2)], &[S(1), S(3)]).into_iter().collect());
    }

    #[test]
    fn a_deaf_server_can_send_and_a_bridge_reaches_both_halves() {
        let deaf = cut(&Fault::Deaf { whom: Whom::Server(1), ms: Ms(1) });
        assert!(deaf.contains(&(S(3), S(1))) && !deaf.contains(&(S(1), S(3))) && deaf.len() == 4);
        let bridge = cut(&Fault::Bridge { middle: Whom::Server(2), ms: Ms(1) });
        assert_eq!(bridge, [(S(1), S(3)), (S(3), S(1))].into());
    }

    #[test]
    fn a_fault_without_a_server_cuts_no_link() {
        assert_eq!(cut(&Fault::Alone { whom: Whom::There, clients: vec![1], ms: Ms(1) }), BTreeSet::new());
        assert!(cut_by(&Fault::Add {}, &[], |_| None).is_none());
    }
}
