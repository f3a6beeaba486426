//! `ringfence monitor`. A monitored name is the key `NAME~monitor`, whose value is the job's time
//! in milliseconds, or empty.

use ringfence_client::{GetOptions, KeyValue};

use super::kv::list::prefix_end;
use crate::args::monitor::MonitorCommand;
use crate::context::{Context, Done};
use crate::output::failure::Failure;
use crate::output::{Object, Table, duration, escape, exit, ms};

const SUFFIX: &str = "~monitor";

struct Monitor {
    name: String,
    overdue_after_ms: Option<u64>,
}

pub async fn run(context: &Context, command: MonitorCommand) -> Done {
    let kv = context.client.kv();
    match command {
        MonitorCommand::Add { name, overdue_after } => {
            let monitor = Monitor { name, overdue_after_ms: overdue_after.map(ms) };
            let value = monitor.overdue_after_ms.map(|ms| ms.to_string()).unwrap_or_default();
            kv.put(format!("{}{SUFFIX}", monitor.name), value).await?;
            context.finish(|| monitor.object(), || "added".to_owned())
        }
        MonitorCommand::Remove { name } => {
            let removed = kv.delete(format!("{name}{SUFFIX}")).await?.deleted > 0;
            let object = || Object::new().field("name", name.as_str()).field("removed", removed);
            context.output.either(object, || if removed { "removed" } else { "it wasn't monitored" }.to_owned())?;
            Ok(if removed { exit::DONE } else { exit::NO })
        }
        MonitorCommand::List { prefix } => {
            let monitors = find(context, prefix.unwrap_or_default().as_bytes()).await?;
            let table = Table { header: &["NAME", "OVERDUE AFTER"], row: Monitor::row };
            context.output.rows(&monitors, Monitor::object, &table, "no name is monitored")?;
            Ok(exit::DONE)
        }
    }
}

/// Pages through the names of all keys with this prefix, and reads only the monitors' values.
async fn find(context: &Context, prefix: &[u8]) -> Result<Vec<Monitor>, Failure> {
    let (kv, mut monitors) = (context.client.kv(), Vec::new());
    let mut keys = GetOptions::prefix(prefix);
    loop {
        let page = kv.get_with(keys.keys_only()).await?;
        for found in page.kvs.iter().filter(|found| found.key.ends_with(SUFFIX.as_bytes())) {
            monitors.extend(kv.get(&found.key).await?.as_ref().and_then(Monitor::of_key));
        }
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(monitors) };
        keys = GetOptions::range([&last.key[..], &[0]].concat(), prefix_end(prefix));
    }
}

impl Monitor {
    fn of_key(key: &KeyValue) -> Option<Self> {
        let name = str::from_utf8(&key.key).ok()?.strip_suffix(SUFFIX)?.to_owned();
        let overdue_after_ms = match str::from_utf8(&key.value).ok()? {
            "" => None,
            digits => Some(digits.parse().ok()?),
        };
        Some(Self { name, overdue_after_ms })
    }

    fn object(&self) -> Object {
        Object::new().field("name", self.name.as_str()).field("overdue_after_ms", self.overdue_after_ms)
    }

    fn row(&self) -> Vec<String> {
        vec![escape(self.name.as_bytes()), self.overdue_after_ms.map_or_else(|| "-".to_owned(), duration)]
    }
}
