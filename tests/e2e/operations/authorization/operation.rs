//! The requests whose authorization is compared across the APIs.

use ringfence_client::Keys;

/// A request, independent of the API that carries it.
#[derive(Clone, Debug)]
pub enum Operation {
    Read(Keys),
    History(&'static str),
    Watch(Keys),
    Put(&'static str),
    /// A put that returns the previous value.
    Replace(&'static str),
    /// A put that succeeds only if the key doesn't exist yet.
    Create(&'static str),
    Delete(Keys),
    /// A transaction: if the first key exists, it writes the second key, and otherwise it deletes
    /// the third.
    Txn([&'static str; 3]),
    OpenSession,
    Sessions,
    CloseSession(u64),
    Lock(&'static str),
    Campaign(&'static str),
    /// Reads a lock's owner.
    Holder(&'static str),
    ForceRelease(&'static str),
    Compact,
    Users,
}
