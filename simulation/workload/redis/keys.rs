//! Workers that race on one string, so that each worker's commands meet values and expiry times
//! that other workers have just changed.

use super::client::Client;
use crate::{
    history::redis::{Command, PREFIX, Reply},
    workload::worker::Worker,
};

pub(in crate::workload) async fn racer(worker: Worker) {
    let mut client = Client::new(worker, format!("{PREFIX}raced"));
    let mut seen = String::new();
    while client.pause(600.0).await {
        let ttl_ms = client.worker.time(20.0, 3_000.0).as_millis() as u64;
        let command = match client.worker.below(12) {
            0..3 => Command::Set { holder: client.worker.value(), ttl_ms, only_if_absent: client.worker.chance(0.3) },
            3 | 4 => Command::Pexpire { ttl_ms },
            5..8 => Command::Extend { extra_ms: ttl_ms / 10 },
            8 => Command::Delete,
            9 => Command::Pttl,
            10 => Command::Token { holder: seen.clone() },
            _ => Command::Get,
        };
        let is_get = command == Command::Get;
        let reply = match client.worker.chance(0.2) {
            true => client.call_watching(None, command).await,
            false => client.call(command).await,
        };
        if let Some(Reply::Text(value)) = reply.filter(|_| is_get) {
            seen = value;
        }
    }
}
