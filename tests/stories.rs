//! Everything that needs real nodes. Run one story alone with
//! `cargo test -p ringfence-tests --test stories faults::`.

// The service in normal operation.
mod access;
mod audit;
mod benchmarks;
mod cli;
mod client;
mod commands;
mod elections;
mod etcd_access;
mod etcd_calls;
mod etcd_lists;
mod etcd_snapshots;
mod etcd_watches;
mod imports;
mod inputs;
mod keys;
mod lasting;
mod lock_entries;
mod locks;
mod logins;
mod members;
mod monitoring;
mod nodes;
mod once;
mod pipeline;
mod proxies;
mod resizing;
mod rolling;
mod sessions;
mod together;
mod traces;
mod transactions;
mod unary;
mod verdicts;
mod versions;
mod watches;
mod web;
mod web_history;
mod zookeeper_nodes;
mod zookeeper_sessions;

// The service when things go wrong.
mod abuse;
mod backups;
mod certificates;
mod checks;
mod deployments;
mod directories;
mod failing;
mod faults;
mod lost_disks;
mod overloaded;
mod preconditions;
mod refusals;
mod released;
mod startup;
mod stop;
mod tls;
mod tls_renewed;
mod unreachable;
