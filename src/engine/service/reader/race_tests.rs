//! Tests the instant in which readers see an entry that the observers haven't seen yet.

use std::{
    sync::{
        Arc, Barrier,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use futures::executor::block_on;
use ringfence_core::{Op, Outcome, Put, State};
use ringfence_replica::{Observer, Replica};

use crate::{
    Service,
    fake::{service_at, txn},
};

struct Preempted {
    began: Barrier,
    has_ended: AtomicBool,
}

impl Observer for Preempted {
    fn applied(&self, _index: u64, _outcome: &Outcome) {
        self.began.wait();
        // This gives a wrong wait the time to return. A right one passes however long it takes.
        thread::sleep(Duration::from_millis(100));
        self.has_ended.store(true, Ordering::SeqCst);
    }

    fn installed(&self, _index: u64, _state: &State) {}
}

/// Calls `wait` in that instant, and returns whether it outlasted the observers.
fn outlasts_observers(wait: impl FnOnce(&Service, &Replica) + Send) -> bool {
    let (cluster, service) = service_at(2);
    let replica = &cluster.fake.replica;
    let observer = Arc::new(Preempted { began: Barrier::new(2), has_ended: AtomicBool::new(false) });
    replica.observe(observer.clone());
    thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            observer.began.wait();
            wait(&service, replica);
            observer.has_ended.load(Ordering::SeqCst)
        });
        drop(cluster.apply([txn([Op::Put(Put::new("key", "value"))])]));
        waiter.join().unwrap()
    })
}

#[tokio::test]
async fn watches_begin_and_report_progress_after_all_that_reads_have_shown() {
    assert!(outlasts_observers(|service, _| block_on(service.await_own_writes()).unwrap()));
    assert!(outlasts_observers(|service, _| assert!(block_on(service.own_revision()).is_ok())));
    assert!(outlasts_observers(|service, _| service.finish_publishing()));
}

#[tokio::test]
async fn a_wait_for_an_entry_that_is_visible_still_waits_for_the_observers() {
    assert!(outlasts_observers(|_, replica| block_on(replica.wait_applied(replica.applied()))));
    assert!(outlasts_observers(|_, replica| block_on(replica.wait_revision(replica.revision()))));
}
