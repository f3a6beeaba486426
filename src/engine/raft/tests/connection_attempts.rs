//! Tests when, and how often, a member tries to reach another.

use std::{
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use openraft::{
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{AppendEntriesRequest, VoteRequest},
};
use ringfence_consensus::Consensus as _;

use super::{fixtures::blank, harness::*};
use crate::{
    network::{forward::Forwarder, pool::Pool},
    replication::search::Search,
    types::{Addresses, LeaderId, LogId, TypeConfig, Vote},
};

/// A port that accepts connections, counts them and closes them.
struct Port {
    address: SocketAddr,
    taken: Arc<AtomicUsize>,
}

impl Port {
    fn open() -> Self {
        Self::at(([127, 0, 0, 1], 0).into())
    }

    fn at(address: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        let (address, taken) = (listener.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
        let counting = taken.clone();
        // The thread runs until the process exits.
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                counting.fetch_add(1, Ordering::SeqCst);
                drop(connection);
            }
        });
        Self { address, taken }
    }

    /// Returns the number of connections so far. To be sure that all of them have been accepted,
    /// this method first opens one extra connection, which isn't counted.
    async fn connections(&self) -> usize {
        let before = self.taken.load(Ordering::SeqCst);
        let mut last = TcpStream::connect(self.address).unwrap();
        let closed = tokio::task::spawn_blocking(move || std::io::Read::read(&mut last, &mut [0; 1]));
        let _ = closed.await.unwrap();
        let now = self.taken.load(Ordering::SeqCst);
        assert!(now > before);
        self.taken.fetch_sub(1, Ordering::SeqCst);
        now - 1
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_and_reads_add_no_attempts_to_reach_a_member_that_is_down() {
    let plan = Plan::in_memory(3);
    let mut nodes = plan.start_settled().await;
    nodes.pop().unwrap().stop().await;
    let began = Instant::now();
    let port = Port::at(plan.addresses[2]);
    for _ in 0..300 {
        propose(&nodes, vec![put("key", "value")]).await;
        // A read that an election fails has still asked the voters.
        let _ = nodes[leader(&nodes).await].node.read_index().await;
    }
    // Only timers cause attempts, so a slow machine raises the bound too.
    let attempts = port.connections().await as u128;
    let elapsed = began.elapsed();
    assert!(attempts < 100 + elapsed.as_millis() / 15, "{attempts} attempts in {elapsed:?}");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_asks_for_no_vote_until_it_takes_part() {
    let port = Port::open();
    let mut network = network().await;
    let member = Addresses::new(String::new(), port.address.to_string());
    let mut link = network.new_client(2, &member).await;
    let request = || VoteRequest::<TypeConfig>::new(Vote::new(1, 1), None);
    let option = || RPCOption::new(Duration::from_secs(60));

    network.participation.founds();
    assert!(link.pre_vote(request(), option()).await.is_err());
    assert!(link.vote(request(), option()).await.is_err());
    assert_eq!(port.connections().await, 0);

    network.participation.take_part().await.unwrap();
    assert!(link.vote(request(), option()).await.is_err());
    assert!(port.connections().await > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_probes_beyond_a_followers_known_committed_entry_need_a_call() {
    let (port, pool) = (Port::open(), Pool::new(CLUSTER, 1, Default::default()));
    let follower = Forwarder { pool: &pool, to: 2, address: &port.address.to_string(), deadline: PATIENCE };
    let entry = |index| LogId { leader_id: LeaderId { term: 1, node_id: 3 }, index };
    let probe = |index| AppendEntriesRequest {
        vote: Vote::new_committed(2, 1),
        prev_log_id: Some(entry(index - 1)),
        entries: vec![blank(entry(index))],
        leader_commit: Some(entry(100)),
    };
    let mut search = Search::Above(Some(entry(100)));
    assert_eq!(search.probe(&follower, &probe(100), false).await.unwrap().unwrap(), Some(entry(100)));
    assert_eq!(port.connections().await, 0);
    assert!(search.probe(&follower, &probe(101), false).await.is_err());
    assert!(search.probe(&follower, &probe(50), false).await.is_err(), "the follower may have another disk by now");
}
