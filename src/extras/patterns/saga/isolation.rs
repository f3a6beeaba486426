//! Executes a *suspect's* step while no other step is executing, so that a crash is blamed on the
//! right run. A suspect is a run whose workers have died several times without progress.

use std::time::Duration;

use tokio::{
    sync::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::timeout,
};

/// The longest time that a suspect waits for other runs' steps, or that other runs wait for a
/// suspect's step. The limit is needed because a step may hang.
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Isolation {
    suspects: Mutex<()>,
    all: RwLock<()>,
}

/// A guard that a driver holds from just before it calls a step until the step's result is stored.
#[derive(Default)]
pub(super) struct Pass<'a> {
    _together: Option<RwLockReadGuard<'a, ()>>,
    _alone: Option<RwLockWriteGuard<'a, ()>>,
    _turn: Option<MutexGuard<'a, ()>>,
}

impl Isolation {
    pub(super) async fn enter(&self, is_suspect: bool) -> Pass<'_> {
        if !is_suspect {
            return Pass { _together: timeout(PATIENCE, self.all.read()).await.ok(), ..Pass::default() };
        }
        let turn = self.suspects.lock().await;
        Pass { _together: None, _alone: timeout(PATIENCE, self.all.write()).await.ok(), _turn: Some(turn) }
    }
}
