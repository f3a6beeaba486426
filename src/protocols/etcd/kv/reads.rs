//! Transactions that only read.

use ringfence_core::{
    Op, OpReply, Refusal, State, Txn, TxnReply,
    query::{Query, ReadTxn, Sort},
};
use ringfence_replica::Replica;
use ringfence_service::{
    authorization::{Guarded, Need},
    large::Large,
    reader::Size,
};

/// A [`ReadTxn`] whose sorted ranges always break ties in ascending key order.
///
/// Up to feature level 2, when a transaction in the state machine sorts a range in descending
/// order, keys that tie come out in descending key order. The state machine can't be changed to fix
/// that, because replies to existing log entries must stay the same.
#[derive(Clone)]
pub struct Reads(pub ReadTxn);

impl Query for Reads {
    type Answer = TxnReply;

    fn answer(&self, state: &State) -> Result<TxnReply, Refusal> {
        let mut reply = state.read(&self.0)?;
        sort_again(state, &self.0.0, &mut reply)?;
        Ok(reply)
    }
}

impl Guarded for Reads {
    fn needs(&self) -> Vec<Need> {
        self.0.needs()
    }
}

impl Large for Reads {
    fn is_long(&self, replica: &Replica) -> Result<bool, Refusal> {
        self.0.is_long(replica)
    }

    fn size(reply: &TxnReply) -> Size {
        ReadTxn::size(reply)
    }
}

fn sort_again(state: &State, txn: &Txn, reply: &mut TxnReply) -> Result<(), Refusal> {
    let list = if reply.succeeded { &txn.then } else { &txn.otherwise };
    for (op, result) in list.iter().zip(&mut reply.results) {
        match (op, result) {
            (Op::Range(range), OpReply::Range(answer)) if range.descending && range.sort != Sort::Key => {
                *answer = state.read(range)?;
            }
            (Op::Txn(inner), OpReply::Txn(reply)) => sort_again(state, inner, reply)?,
            _ => {}
        }
    }
    Ok(())
}
