//! Runs transactions. A transaction evaluates its comparisons and then runs one of its two
//! branches. The branch is applied in one revision, or not at all.
//!
//! Transactions may be nested. Running a transaction takes three steps:
//!
//! 1. Choose the branches at every depth, and flatten their operations into one list ([`Choice`]).
//!    This can be done first because all comparisons see the state before any write.
//! 2. Build a [`Plan`], which finds any reason for a refusal before anything is written. If one
//!    operation puts a key, no other operation writes that key. So what the plan learned about the
//!    key is still true when the operation runs.
//! 3. Execute the plan, and arrange the results in the same nesting as the operations.

mod check;
mod compare;
mod plan;

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::command::{Op, PutEnd, Revision, Txn};
use crate::keyspace::{Draft, KeyWrite, PackedVersion};
use crate::limits::RANGE_BYTES_MAX;
use crate::outcome::{OpReply, Reply, TxnReply};
use crate::query::{Query, ReadTxn};
use crate::reads::range::{Budget, read};
use crate::refusal::Refusal;
use crate::state::State;
use crate::step::Step;
pub(crate) use check::check_txn;
use compare::Comparing;
use plan::{Plan, Planned, PlannedPut};

/// The tag that identifies the sequential counter in the running hash. [`Step`] defines further
/// tags.
const TAG_SEQUENTIAL: u8 = 40;

/// The branches that were chosen in a transaction and in its nested transactions.
#[derive(Debug, Default)]
struct Choice<'a> {
    /// Whether each transaction's comparisons held, in depth-first order with the outermost
    /// transaction first.
    succeeded: Vec<bool>,
    /// The operations to execute, in order. None of them is a transaction.
    ops: Vec<&'a Op>,
}

impl<'a> Choice<'a> {
    fn of(state: &State, txn: &'a Txn) -> Result<Self, Refusal> {
        let mut choice = Self::default();
        choice.add(&mut Comparing::new(state), txn)?;
        Ok(choice)
    }

    fn add(&mut self, comparing: &mut Comparing<'_>, txn: &'a Txn) -> Result<(), Refusal> {
        let (succeeded, list) = chosen(comparing, txn)?;
        self.succeeded.push(succeeded);
        for op in list {
            match op {
                Op::Txn(inner) => self.add(comparing, inner)?,
                op => self.ops.push(op),
            }
        }
        Ok(())
    }

    /// Builds the transaction's reply, by arranging the flat list of results in the same nesting as
    /// the operations.
    fn reply(&self, txn: &Txn, revision: Revision, results: Vec<OpReply>) -> TxnReply {
        fold(txn, revision, &mut self.succeeded.iter().copied(), &mut results.into_iter())
    }
}

/// Evaluates a transaction's comparisons. Returns whether they hold, and the branch to run.
fn chosen<'a>(comparing: &mut Comparing<'_>, txn: &'a Txn) -> Result<(bool, &'a [Op]), Refusal> {
    let succeeded = comparing.all_hold(&txn.compare)?;
    Ok((succeeded, if succeeded { &txn.then } else { &txn.otherwise }))
}

fn fold(
    txn: &Txn,
    revision: Revision,
    succeeded: &mut impl Iterator<Item = bool>,
    results: &mut impl Iterator<Item = OpReply>,
) -> TxnReply {
    let held = succeeded.next().unwrap_or_default();
    let list = if held { &txn.then } else { &txn.otherwise };
    let mut own = Vec::with_capacity(list.len());
    for op in list {
        own.extend(match op {
            Op::Txn(inner) => Some(OpReply::Txn(fold(inner, revision, succeeded, results))),
            _ => results.next(),
        });
    }
    TxnReply { succeeded: held, revision, results: own }
}

impl Step<'_> {
    pub fn txn(&mut self, txn: &Txn) -> Result<Reply, Refusal> {
        if txn.then.iter().chain(&txn.otherwise).any(|op| matches!(op, Op::Txn(_))) {
            let choice = Choice::of(self.state, txn)?;
            let (revision, results) = self.run_all(choice.ops.iter().copied())?;
            return Ok(Reply::Txn(choice.reply(txn, revision, results)));
        }
        // Fast path for the usual transaction without nesting, whose operations needn't be
        // flattened.
        let (succeeded, list) = chosen(&mut Comparing::new(self.state), txn)?;
        let (revision, results) = self.run_all(list.iter())?;
        Ok(Reply::Txn(TxnReply { succeeded, revision, results }))
    }

    /// Runs a flat list of operations atomically: either every operation runs, or none does.
    fn run_all<'a>(
        &mut self,
        ops: impl ExactSizeIterator<Item = &'a Op> + Clone,
    ) -> Result<(Revision, Vec<OpReply>), Refusal> {
        let plan = Plan::of(self.state, ops)?;
        if plan.may_leave_out(self.state) {
            // Do a dry run on a clone of the state, to see whether the range reads fit in the
            // reply. The dry run is cheap, because the clone copies only the parts of the state
            // that are written.
            Step::new(&mut self.state.clone(), self.wall_ms).execute(&plan)?;
        }
        self.execute(&plan)
    }

    /// Executes the plan. Returns a refusal only if a range with the `whole` flag doesn't fit in
    /// the reply.
    fn execute(&mut self, plan: &Plan<'_>) -> Result<(Revision, Vec<OpReply>), Refusal> {
        if plan.sequential != self.state.sequential {
            self.state.sequential = plan.sequential;
            self.digest.tag(TAG_SEQUENTIAL).number(plan.sequential);
        }
        let mut budget = plan.budget;
        let mut draft = self.draft();
        let mut results = Vec::with_capacity(plan.ops.len());
        // Collect the queues that claims leave or join, so that each queue is settled only once,
        // after all operations.
        let mut queues = BTreeSet::new();
        for op in &plan.ops {
            results.push(match op {
                Planned::Put(put) => self.planned_put(&mut draft, put, &mut queues),
                Planned::Delete { keys, prev } => {
                    let gone = keys.iter().filter_map(|key| self.delete_or_release(&mut draft, key, &mut queues));
                    let gone: Vec<_> = gone.collect();
                    let deleted = gone.len() as u64;
                    let prev = if *prev { gone.iter().map(PackedVersion::unpack).collect() } else { Vec::new() };
                    OpReply::Delete { deleted, prev }
                }
                Planned::End(end) => {
                    self.set_end(&end.key, end.after_ms);
                    OpReply::Put { key: Bytes::copy_from_slice(&end.key), prev: None }
                }
                Planned::Range(range) => OpReply::Range(read(self.state, range, true, &mut budget)?),
            });
        }
        let revision = self.commit(draft);
        #[cfg(madsim)]
        ringfence_probes::plant!(DeletedClaimHasNoHeir => queues.retain(|name| !self.is_ownerless(name)));
        queues.iter().for_each(|name| self.settle(name));
        Ok((revision, results))
    }

    fn planned_put(&mut self, draft: &mut Draft, planned: &PlannedPut<'_>, queues: &mut BTreeSet<Bytes>) -> OpReply {
        let PlannedPut { put, key, session, before, joins } = planned;
        let (session, joins) = (*session, *joins);
        let changes_claim = before.as_ref().is_some_and(PackedVersion::is_claim);
        let anew = put.anew;
        #[cfg(madsim)]
        let anew = anew && !ringfence_probes::plant!(AnewKeepsCreation);
        let written = KeyWrite { key, value: planned.value(), session, claim: joins || changes_claim, anew };
        self.put_over(draft, &written, before.as_ref());
        match put.end {
            PutEnd::Never => self.set_end(key, None),
            PutEnd::Keep => {}
            PutEnd::AfterMs(after_ms) => self.set_end(key, Some(after_ms)),
        }
        // Put a copy of the key in the reply. The retry table may keep the reply, and the request's
        // own key is a slice that would keep the whole log entry in memory.
        let key = draft.last_key().unwrap_or_else(|| key.clone());
        if let Some(session) = session.filter(|_| joins) {
            queues.extend(self.join_by_put(&key, session, draft.revision));
        }
        #[cfg(madsim)]
        let changes_claim = changes_claim && !ringfence_probes::plant!(PutProclaimsUnseen);
        if changes_claim
            && let Some((name, token)) = self.state.claim_of(&key)
            && self.state.is_owner(&name, token)
        {
            self.queue_changed(&name);
        }
        OpReply::Put { key, prev: before.as_ref().filter(|_| put.prev).map(PackedVersion::unpack) }
    }
}

impl Query for ReadTxn {
    type Answer = TxnReply;

    fn answer(&self, state: &State) -> Result<TxnReply, Refusal> {
        check_txn(&self.0, state.level, true)?;
        let choice = Choice::of(state, &self.0)?;
        let mut budget = Budget::of(RANGE_BYTES_MAX);
        let mut results = Vec::with_capacity(choice.ops.len());
        for op in &choice.ops {
            if let Op::Range(range) = op {
                results.push(OpReply::Range(read(state, range, true, &mut budget)?));
            }
        }
        Ok(choice.reply(&self.0, state.keyspace.revision, results))
    }
}
