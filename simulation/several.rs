//! Much to do, several things at a time.

use std::{
    sync::{Mutex, mpsc},
    thread,
};

/// Does `work` for each of these, `jobs` at a time, and tells each result as it comes, in whatever
/// order.
pub fn several<Item: Send, T: Send>(
    items: impl IntoIterator<Item = Item, IntoIter: Send>,
    jobs: usize,
    work: impl Fn(Item) -> T + Sync,
    told: impl FnMut(T),
) {
    let items = &Mutex::new(items.into_iter());
    let next = || items.lock().ok()?.next();
    thread::scope(|scope| {
        let (sender, results) = mpsc::sync_channel(0);
        for _ in 0..jobs.max(1) {
            let (sender, next, work) = (sender.clone(), &next, &work);
            scope.spawn(move || {
                while let Some(item) = next() {
                    // Nobody hears of it only once this function panics.
                    let _ = sender.send(work(item));
                }
            });
        }
        drop(sender);
        results.into_iter().for_each(told);
    });
}
