//! Simulates power cuts under the real log on sled and the real snapshot files.
//!
//! Killing a process can't show what a power cut does, because the kernel keeps unsynced writes. So
//! this crate [records](recording) every call that changes a file while the server's own disk code
//! runs. For many moments, it then builds the [images](image) that a disk could hold after a power
//! cut. It opens each with the same code, and compares it with what was [acknowledged](promise) by
//! then. Some images [run on](work), and are cut a second time. The use of a disk from opening to
//! closing is a *life*, and all lives and cuts from one seed are a [trial]. [Restores](restoring)
//! and [upgrades](upgrading) are tested in the same way, and `ringfenced check` must [agree with
//! the server](checked).
//!
//! To show that the test can find a loss, `cuts.rs` breaks the disk code's rules one at a time.
//!
//! `interpose` replaces libc's functions, and is this crate's only file with `unsafe` code.
#![cfg(not(madsim))]

pub mod checked;
pub mod former;
pub mod image;
mod interpose;
pub mod promise;
pub mod recording;
pub mod restoring;
pub mod trial;
pub mod upgrading;
pub mod work;
