//! Tests an operator's tasks: start, stop, secure, monitor, resize, back up and restore a cluster.

mod access;
mod addresses;
mod audit;
mod authorization;
mod backups;
mod blocked_logs;
mod certificates;
mod checks;
mod deployments;
mod directories;
mod logins;
mod lost_locks;
mod machines;
mod monitoring;
mod released;
mod rescue;
mod resizing;
mod restored_members;
mod rolling;
mod startup;
mod stop;
mod tls;
mod tls_renewed;
mod token_links;
pub mod traces;
mod user_changes;
mod versions;
