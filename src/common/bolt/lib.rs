//! The file format of bbolt, the database in which etcd keeps its data.
//!
//! A database has buckets, and a bucket has sorted keys with values. [`Layout`] plans a whole
//! database and yields the pages in order, so that the file can be streamed. [`Database`] reads any
//! database, even one that bbolt has changed many times.
//!
//! The file consists of pages of one size. A page that needs more space overflows into the
//! following pages. Pages 0 and 1 each hold a [`Meta`], and the newer of the two is in effect. That
//! meta points to a tree whose leaves hold the buckets' names. Each bucket is a tree of its own.
//! The file also has a list of free pages, which only writers need.

mod page;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use page::Meta;
pub use read::Database;
pub use write::{Entries, Layout, PAGE_BYTES};
