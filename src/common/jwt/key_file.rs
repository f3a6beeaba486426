//! Follows a file of keys on a thread of its own, so that a slow volume never delays a request.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use parking_lot::Mutex;

use crate::{error::JwtError, keys::Key};

/// Maximum size of a key file. A larger one must be the wrong file.
const FILE_BYTES_MAX: u64 = 1 << 20;
const READ_EVERY: Duration = Duration::from_millis(500);

pub type Parser = fn(&[u8]) -> Result<Vec<Key>, String>;

/// The keys that are in use.
#[derive(Default)]
pub struct Keys {
    pub contents: Vec<u8>,
    pub keys: Arc<[Key]>,
    /// Why the current key file is unusable; `None` if it is fine.
    pub trouble: Option<String>,
    /// Counts the changes of the keys.
    pub generation: u64,
}

impl Keys {
    pub fn replace(&mut self, contents: Vec<u8>, keys: Vec<Key>) {
        *self = Self { contents, keys: keys.into(), trouble: None, generation: self.generation + 1 };
    }
}

/// A file, and the keys that were last read from it.
pub struct KeyFile {
    path: PathBuf,
    parser: Parser,
    pub keys: Arc<Mutex<Keys>>,
    /// Held during a read, so that older contents never replace newer ones.
    reading: Mutex<()>,
}

impl KeyFile {
    /// Reads the file, and then follows it until the result is dropped.
    pub fn open(path: &Path, parser: Parser) -> Result<Arc<Self>, JwtError> {
        let unavailable = |why| JwtError::Unavailable { file: path.to_owned(), why };
        let contents = read(path).map_err(unavailable)?;
        let unusable =
            |why| if contents.is_empty() { unavailable(why) } else { JwtError::Keys { file: path.to_owned(), why } };
        let keys = Keys { keys: parser(&contents).map_err(unusable)?.into(), contents, ..Keys::default() };
        let file = Self { path: path.to_owned(), parser, keys: Arc::new(keys.into()), reading: Mutex::default() };
        let file = Arc::new(file);
        let followed = Arc::downgrade(&file);
        let follow = move || {
            loop {
                thread::sleep(READ_EVERY);
                let Some(file) = followed.upgrade() else { return };
                file.reload();
            }
        };
        let started = thread::Builder::new().name("jwt-keys".to_owned()).spawn(follow);
        started.map(|_| file).map_err(|error| unavailable(format!("can't be followed: {error}")))
    }

    /// Reads the file now. If it is unusable, the previous keys stay in use.
    pub fn reload(&self) {
        let _reading = self.reading.lock();
        let renewed = read(&self.path).and_then(|contents| {
            let is_new = contents != self.keys.lock().contents;
            Ok(is_new.then_some(((self.parser)(&contents)?, contents)))
        });
        let mut keys = self.keys.lock();
        match renewed {
            Ok(None) => keys.trouble = None,
            Ok(Some((new, contents))) => {
                tracing::info!(keys = new.len(), "the JWT keys were reloaded");
                keys.replace(contents, new);
            }
            Err(why) => {
                let error = JwtError::Keys { file: self.path.clone(), why };
                let trouble = Some(error.to_string());
                if keys.trouble != trouble {
                    tracing::warn!(%error, "the new JWT keys can't be used; the previous ones stay in use");
                    keys.trouble = trouble;
                }
            }
        }
    }
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    if std::fs::metadata(file).is_ok_and(|found| found.len() > FILE_BYTES_MAX) {
        return Err("is too large for a file of keys".to_owned());
    }
    std::fs::read(file).map_err(|error| format!("can't be read: {error}"))
}
