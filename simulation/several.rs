//! Runs jobs in parallel.

use std::{
    sync::{Mutex, mpsc},
    thread,
};

/// Calls `work` for each item on `jobs` threads, and reports each result as soon as it is ready.
pub fn several<Item: Send, T: Send>(
    items: impl IntoIterator<Item = Item, IntoIter: Send>,
    jobs: usize,
    work: impl Fn(Item) -> T + Sync,
    on_result: impl FnMut(T),
) {
    let items = &Mutex::new(items.into_iter());
    let next = || items.lock().ok()?.next();
    thread::scope(|scope| {
        let (sender, results) = mpsc::sync_channel(0);
        for _ in 0..jobs.max(1) {
            let (sender, next, work) = (sender.clone(), &next, &work);
            scope.spawn(move || {
                while let Some(item) = next() {
                    // Sending fails only if the receiving function has panicked.
                    let _ = sender.send(work(item));
                }
            });
        }
        drop(sender);
        results.into_iter().for_each(on_result);
    });
}
