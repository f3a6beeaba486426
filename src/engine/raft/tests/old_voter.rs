//! Tests that members below feature level 5 can't elect a leader, which would raise the level past
//! them.

use openraft::{
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::VoteRequest,
};
use ringfence_proto::peer as pb;

use super::{fake_peer::fake_peer, harness::*};
use crate::types::{TypeConfig, Vote};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_without_a_disk_id_does_not_count() {
    let mut network = network().await;
    network.participation.take_part().await.unwrap();
    for (disk, counts) in [(7, true), (0, false)] {
        let grant = move |asked: pb::VoteRequest| pb::VoteResponse {
            vote: asked.vote,
            granted: true,
            disk,
            ..Default::default()
        };
        let mut link = network.new_client(2, &fake_peer(grant)).await;
        let answer = link.vote(VoteRequest::<TypeConfig>::new(Vote::new(1, 1), None), RPCOption::new(PATIENCE)).await;
        assert_eq!(answer.as_ref().is_ok_and(|answer| answer.vote_granted), counts, "{answer:?}");
    }
}
