//! Simulates power cuts while the real code for the log (on sled) and for snapshot files runs.
//!
//! Killing a process can't show what a power cut does, because the kernel keeps unsynced writes. So
//! the test works like this:
//!
//! 1. It runs the server's own disk code, and [records](recording) every call that changes a file.
//! 2. For many points in that recording, it builds the [images](image) that a disk could hold after
//!    a power cut at that point.
//! 3. It opens each image with the same disk code, and compares the contents with what had been
//!    [acknowledged](promise) before the cut.
//! 4. On some images it [continues the workload](work), and cuts the power a second time.
//!
//! A *life* is one use of a disk, from opening it to closing it. A [trial] consists of all lives
//! and cuts that one seed generates. [Restores](restoring), [upgrades](upgrading) and
//! [the log's replacement](replacing) are tested in the same way, and `ringfenced check` must
//! [agree with the server](checked).
//!
//! To show that the test can find a loss, `cuts.rs` breaks the disk code's durability rules one at
//! a time.
//!
//! `interpose` replaces libc's functions, and is this crate's only file with `unsafe` code.
#![cfg(not(madsim))]

pub mod checked;
pub mod former;
pub mod image;
mod interpose;
pub mod promise;
pub mod recording;
pub mod replacing;
pub mod restoring;
pub mod trial;
pub mod upgrading;
pub mod work;
