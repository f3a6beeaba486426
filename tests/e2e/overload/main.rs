//! These loads take every processor, and a starved leader of another test would miss its
//! heartbeats. So they are a program of their own: cargo runs one test program at a time.

mod overloaded;
