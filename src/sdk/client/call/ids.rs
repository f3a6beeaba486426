//! The types of revisions, fencing tokens and session ids.

/// The number of a change to the keyspace. Each committed change gets the next number. Revision 0
/// is the empty keyspace.
pub type Revision = u64;

/// A claim's fencing token: the revision in which the claim was made. Greater than every token
/// granted before.
pub type Token = u64;

/// A session's id: random, 1 to 2^63 - 1.
pub type SessionId = u64;
