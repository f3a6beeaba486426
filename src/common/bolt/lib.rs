//! The file format of bbolt, the database in which etcd keeps its data.
//!
//! A database has buckets, and a bucket has keys with values, in the order of the keys. [`Layout`]
//! plans a whole database and gives its pages one after the other, so that it can be streamed.
//! [`Database`] reads any database, also one that bbolt has changed many times.
//!
//! The file consists of pages of one size. A page that needs more room goes on in the pages behind
//! it. Pages 0 and 1 each have a [`Meta`], of which the newer one counts. It leads to a tree whose
//! leaves have the names of the buckets, and each bucket is a tree of its own. The list of free
//! pages is for programs that change the database.

mod page;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use page::Meta;
pub use read::Database;
pub use write::{Entries, Layout, PAGE_BYTES};
