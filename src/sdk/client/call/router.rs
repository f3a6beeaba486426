//! Picks the member for each attempt. Tracks the members, the leader and recent failures.
//!
//! The router uses no sockets and reads no clock, so each rule can be tested alone:
//!
//! - Writes go to the leader if it is known. Reads stay with one member, the client's home, so that
//!   a client holds few connections and its reads don't jump between members. Each client picks its
//!   home at random.
//! - The router avoids a failed member for a period that doubles with each failure. If all members
//!   are being avoided, the router picks the member whose period ends first.
//! - A member of another cluster is tried last.
//! - Behind a balancer, the members' own addresses may be out of reach. The router skips one until
//!   the search for the leader gets an answer there, except for one attempt at the leader.
//! - If members name different leaders, the router believes the member with the higher Raft term.

use std::time::{Duration, Instant};

use super::binding::Origin;
use crate::wire::Address;

const REST_MIN: Duration = Duration::from_millis(100);
const REST_MAX: Duration = Duration::from_secs(5);

/// The member that a call tries first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Toward {
    Leader,
    Home,
}

#[derive(Clone, Debug)]
struct Node {
    address: Address,
    /// Whether the address is a configured endpoint. The router never removes such an address.
    seed: bool,
    failures: u32,
    rests_until: Option<Instant>,
    /// When the member last answered.
    heard: Option<Instant>,
    /// The member's last response came from another cluster.
    foreign: bool,
    /// Whether a member of the client's cluster has ever answered at this address.
    was_own: bool,
    /// Whether a member list has ever had this address.
    was_listed: bool,
    has_answered: bool,
}

impl Node {
    fn new(address: Address, seed: bool) -> Self {
        let (foreign, was_own, was_listed, has_answered) = Default::default();
        Self { address, seed, failures: 0, rests_until: None, heard: None, foreign, was_own, was_listed, has_answered }
    }

    fn rests(&self, now: Instant) -> bool {
        self.rests_until.is_some_and(|until| until > now)
    }
}

/// The known members, the leader and the client's home member.
#[derive(Clone, Debug)]
pub(crate) struct Router {
    nodes: Vec<Node>,
    home: usize,
    leader: Option<Address>,
    term: u64,
    /// The last leader that a member list has named, and its term. Unlike `leader`, this outlasts
    /// failures and elections.
    last_leader: Option<(Address, u64)>,
}

impl Router {
    /// Creates a router. `seeds` must not be empty, and `home` is an index into it.
    pub(crate) fn new(seeds: Vec<Address>, home: usize) -> Self {
        let mut nodes: Vec<Node> = Vec::new();
        for address in seeds {
            if !nodes.iter().any(|node| node.address == address) {
                nodes.push(Node::new(address, true));
            }
        }
        let home = home.checked_rem(nodes.len()).unwrap_or(0);
        Self { nodes, home, leader: None, term: 0, last_leader: None }
    }

    /// Picks the next member that isn't in `tried`, or returns `None` if all were tried.
    pub(crate) fn pick(&self, toward: Toward, tried: &[Address], now: Instant) -> Option<Address> {
        let leader = self.leader.as_ref().filter(|_| toward == Toward::Leader);
        let at_leader = self.nodes.iter().find(|node| Some(&node.address) == leader);
        let ring = self.nodes[self.home..].iter().chain(&self.nodes[..self.home]);
        let is_worth_a_try = |node: &Node| Some(&node.address) == leader && node.failures == 0;
        let is_out_of_reach =
            |node: &Node| !node.seed && !node.has_answered && !is_worth_a_try(node) && self.has_balancer();
        let is_open = |node: &&Node| !tried.contains(&node.address) && !is_out_of_reach(node);
        let open: Vec<&Node> = at_leader.into_iter().chain(ring).filter(is_open).collect();
        let awake = open.iter().find(|node| !node.foreign && !node.rests(now));
        let next = awake.or_else(|| open.iter().min_by_key(|node| (node.foreign, node.rests_until)));
        next.map(|node| node.address.clone())
    }

    /// Records that the member answered, and which cluster the answer came from.
    pub(crate) fn answered_from(&mut self, address: &Address, origin: Origin, now: Instant) {
        let Some(node) = self.node(address) else { return };
        node.foreign = origin.is_foreign();
        node.was_own |= origin == Origin::Own;
        if node.foreign { self.failed(address, now) } else { self.answered(address, now) }
    }

    pub(crate) fn is_foreign(&self, address: &Address) -> bool {
        self.nodes.iter().any(|node| node.foreign && node.address == *address)
    }

    pub(crate) fn was_own(&self, address: &Address) -> bool {
        self.nodes.iter().any(|node| node.was_own && node.address == *address)
    }

    /// Whether this is a member's own address. Any other may be a balancer, or a name for several
    /// members.
    pub(crate) fn was_listed(&self, address: &Address) -> bool {
        self.nodes.iter().any(|node| node.was_listed && node.address == *address)
    }

    /// Whether the cluster has answered at an address that is no member's own.
    pub(crate) fn has_balancer(&self) -> bool {
        self.nodes.iter().any(|node| node.was_own && !node.was_listed)
    }

    /// Whether the router has a single address, and no member list that could name others.
    pub(crate) fn lacks_members(&self) -> bool {
        matches!(&self.nodes[..], [only] if !only.was_listed)
    }

    /// Forgets the leader and the Raft term. Called after a move to another cluster, because terms
    /// of different clusters can't be compared.
    pub(crate) fn forget_cluster(&mut self) {
        (self.leader, self.term) = (None, 0);
        self.last_leader = None;
        for node in &mut self.nodes {
            (node.foreign, node.heard) = (false, None);
        }
    }

    /// Makes this member the client's home.
    pub(crate) fn prefer(&mut self, address: &Address) {
        self.home = self.nodes.iter().position(|node| node.address == *address).unwrap_or(self.home);
    }

    /// Records that the member answered, even if with an error.
    pub(crate) fn answered(&mut self, address: &Address, now: Instant) {
        if let Some(node) = self.node(address) {
            node.failures = 0;
            node.rests_until = None;
            node.heard = Some(now);
            node.has_answered = true;
        }
    }

    /// Whether the member has answered within this time, and hasn't failed since.
    pub(crate) fn answered_within(&self, address: &Address, time: Duration, now: Instant) -> bool {
        self.nodes.iter().any(|node| node.address == *address && node.heard.is_some_and(|heard| heard + time > now))
    }

    /// Records that the member couldn't be reached, or didn't answer in time.
    pub(crate) fn failed(&mut self, address: &Address, now: Instant) {
        if let Some(node) = self.node(address) {
            let rest = (REST_MIN * 2u32.saturating_pow(node.failures.min(16))).min(REST_MAX);
            node.failures += 1;
            node.heard = None;
            node.rests_until = Some(now + rest);
        }
        if self.leader.as_ref() == Some(address) {
            self.leader = None;
        }
        if self.nodes.get(self.home).is_some_and(|node| node.address == *address) {
            self.home = (self.home + 1) % self.nodes.len();
        }
    }

    /// Records the leader that a refusal named. Ignores an address that isn't in the member list.
    pub(crate) fn hint(&mut self, leader: Address) {
        if self.node(&leader).is_some() {
            self.leader = Some(leader);
        }
    }

    /// Records that a member knows no leader.
    pub(crate) fn no_leader(&mut self) {
        self.leader = None;
    }

    /// Updates the members and the leader from a member's report, unless the report's term is older
    /// than the known term.
    pub(crate) fn learn(&mut self, term: u64, members: Vec<Address>, leader: Option<Address>) {
        if term < self.term || members.is_empty() {
            return;
        }
        self.term = term;
        let home = self.nodes.get(self.home).map(|node| node.address.clone());
        self.nodes.retain(|node| node.seed || members.contains(&node.address));
        for address in members {
            match self.node(&address) {
                Some(node) => (node.was_own, node.was_listed) = (true, true),
                None => self.nodes.push(Node { was_own: true, was_listed: true, ..Node::new(address, false) }),
            }
        }
        self.home = self.nodes.iter().position(|node| Some(&node.address) == home.as_ref()).unwrap_or(0);
        // The client's cluster says that its leader is at this address, so stop treating the
        // address as part of another cluster.
        if let Some(node) = leader.as_ref().and_then(|leader| self.node(leader)) {
            node.foreign = false;
        }
        if let Some(leader) = &leader {
            self.last_leader = Some((leader.clone(), term));
        }
        self.leader = leader;
    }

    /// Whether a reply's term is newer than the term of the known leader.
    pub(crate) fn outdated(&self, term: u64) -> bool {
        term > self.term
    }

    pub(crate) fn leader(&self) -> Option<&Address> {
        self.leader.as_ref()
    }

    pub(crate) fn last_leader(&self) -> Option<&(Address, u64)> {
        self.last_leader.as_ref()
    }

    pub(crate) fn addresses(&self) -> Vec<Address> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    fn node(&mut self, address: &Address) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.address == *address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(name: &str) -> Address {
        Address::parse(&format!("{name}:1"), "http").unwrap()
    }

    fn addresses(names: &[&str]) -> Vec<Address> {
        names.iter().map(|name| at(name)).collect()
    }

    fn router() -> Router {
        Router::new(addresses(&["a", "b", "c"]), 1)
    }

    fn pick(router: &Router, toward: Toward, tried: &[&str], now: Instant) -> Option<Address> {
        router.pick(toward, &addresses(tried), now)
    }

    #[test]
    fn reads_stay_at_home_and_writes_go_to_the_leader() {
        let now = Instant::now();
        let mut router = router();
        assert_eq!(pick(&router, Toward::Leader, &[], now), Some(at("b")));
        router.learn(3, addresses(&["a", "b", "c"]), Some(at("c")));
        assert_eq!(pick(&router, Toward::Leader, &[], now), Some(at("c")));
        assert_eq!(pick(&router, Toward::Home, &[], now), Some(at("b")));
        assert_eq!(pick(&router, Toward::Leader, &["c"], now), Some(at("b")));
        assert_eq!(pick(&router, Toward::Leader, &["a", "b", "c"], now), None);
    }

    #[test]
    fn a_failed_member_is_avoided_for_longer_each_time_but_used_if_all_have_failed() {
        let now = Instant::now();
        let mut router = router();
        router.failed(&at("b"), now);
        assert_eq!(pick(&router, Toward::Home, &[], now), Some(at("c")), "home moved on");
        let later = now + REST_MIN;
        assert_eq!(pick(&router, Toward::Home, &["a", "c"], later), Some(at("b")));
        router.failed(&at("b"), later);
        router.failed(&at("a"), later);
        router.failed(&at("c"), later + Duration::from_millis(1));
        assert_eq!(pick(&router, Toward::Home, &[], later), Some(at("a")), "the first to return");
        router.answered(&at("b"), later);
        assert_eq!(pick(&router, Toward::Home, &[], later), Some(at("b")));
    }

    #[test]
    fn a_member_list_from_an_older_term_is_ignored() {
        let now = Instant::now();
        let mut router = router();
        router.learn(5, addresses(&["a", "b", "c"]), Some(at("a")));
        router.learn(4, addresses(&["a", "b", "c"]), Some(at("b")));
        assert_eq!(pick(&router, Toward::Leader, &[], now), Some(at("a")));
        assert!(router.outdated(6) && !router.outdated(5));
        router.failed(&at("a"), now);
        assert_eq!(router.leader(), None);
    }

    #[test]
    fn behind_a_balancer_only_the_leaders_unproven_address_costs_an_attempt() {
        let now = Instant::now();
        let mut router = Router::new(addresses(&["balancer"]), 0);
        router.answered_from(&at("balancer"), Origin::Own, now);
        router.learn(1, addresses(&["a", "b"]), Some(at("a")));
        assert_eq!(pick(&router, Toward::Home, &["balancer"], now), None);
        assert_eq!(pick(&router, Toward::Leader, &[], now), Some(at("a")));
        router.failed(&at("a"), now);
        assert_eq!(pick(&router, Toward::Leader, &["balancer"], now + REST_MAX), None);
        router.answered(&at("a"), now);
        router.failed(&at("a"), now);
        assert_eq!(pick(&router, Toward::Leader, &["balancer"], now), Some(at("a")));
    }

    #[test]
    fn members_are_learnt_and_forgotten_but_seeds_stay() {
        let mut router = router();
        router.learn(1, addresses(&["a", "d"]), None);
        assert_eq!(router.addresses(), addresses(&["a", "b", "c", "d"]));
        router.learn(2, addresses(&["a", "e"]), Some(at("e")));
        assert_eq!(router.addresses(), addresses(&["a", "b", "c", "e"]));
        router.hint(at("nowhere"));
        assert_eq!(router.leader(), Some(&at("e")));
    }
}
