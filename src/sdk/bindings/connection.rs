//! Makes clients, and releases their locks when they are closed or the program exits.

use std::{
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use ringfence_client::{
    Client, Error,
    environment::{Settings, endpoints, endpoints::Endpoints},
};
use tokio::{sync::watch, time::timeout};

use crate::{
    arguments::{Arguments, mismatch},
    failure::{Failure, Result},
    value::Value,
};

/// An exit waits no longer for the cluster. Locks that are left expire with their TTL.
const EXIT_TIME_MAX: Duration = Duration::from_secs(1);

pub struct Connection {
    /// `None` once it is closed.
    client: Mutex<Option<Client>>,
    /// Each wait and each held lock has a receiver, and drops it when it has ended.
    closing: Mutex<watch::Sender<()>>,
}

impl Connection {
    pub fn client(&self) -> Result<Client> {
        self.client.lock().clone().ok_or_else(Failure::closed)
    }

    /// Changes when the client is closed or the program exits. Both wait until it is dropped.
    pub fn closing(&self) -> watch::Receiver<()> {
        self.closing.lock().subscribe()
    }

    /// Runs a wait that ends early if the client is closed or the program exits.
    pub async fn while_open<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        self.client()?;
        let mut closing = self.closing();
        tokio::select! {
            biased;
            _ = closing.changed() => Err(Failure::closed()),
            result = wait => result,
        }
    }

    /// Ends the present waits and locks. Later ones, such as an exit handler's, are unaffected.
    async fn release_all(&self) {
        let closing = std::mem::take(&mut *self.closing.lock());
        closing.send_replace(());
        closing.closed().await;
    }
}

/// The clients of one engine.
#[derive(Default)]
pub struct Connections(Mutex<Vec<Weak<Connection>>>);

impl Connections {
    /// Returns the handle, and the settings with which another process reaches the same cluster.
    pub fn open(&self, mut arguments: Arguments) -> Result<Value> {
        let given = Settings {
            endpoints: arguments.optional("endpoints", members)?,
            cacert: arguments.optional("cacert", file)?,
            cert: arguments.optional("cert", file)?,
            cert_key: arguments.optional("certKey", file)?,
            credentials: arguments.optional("credentials", file)?,
        };
        let deadline = arguments.optional("timeout", Arguments::positive_duration)?;
        arguments.finish()?;
        let mut settings = given.or_environment().map_err(Error::from)?;
        // The client reads these files again, and a daemon may have changed its directory by then.
        let files = [&mut settings.cacert, &mut settings.cert, &mut settings.cert_key, &mut settings.credentials];
        for path in files.into_iter().flatten().filter(|path| path.exists()) {
            *path = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
        }
        let mut builder = settings.builder().map_err(Error::from)?;
        if let Some(deadline) = deadline {
            builder = builder.deadline(deadline);
        }
        let connection = Arc::new(Connection { client: Mutex::new(Some(builder.build()?)), closing: Mutex::default() });
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&connection));
        Ok(Value::map([("handle", Value::handle(connection)), ("settings", describe(settings))]))
    }

    pub async fn release_all(&self) {
        let all: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        let _ = timeout(EXIT_TIME_MAX, join_all(all.iter().map(|connection| connection.release_all()))).await;
    }
}

pub async fn close(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    connection.client.lock().take();
    connection.release_all().await;
    Ok(Value::Null)
}

/// Lets a loop over terms or changes end quietly when its client is closed.
pub fn null_if_closed(failure: Failure) -> Result<Value> {
    if failure.code == Failure::closed().code { Ok(Value::Null) } else { Err(failure) }
}

fn describe(settings: Settings) -> Value {
    let path = |path: Option<PathBuf>| path.map(|path| path.display().to_string()).into();
    Value::map([
        ("endpoints", settings.urls().0.into()),
        ("credentials", path(settings.token_file())),
        ("cacert", path(settings.cacert)),
        ("cert", path(settings.cert)),
        ("certKey", path(settings.cert_key)),
    ])
}

fn members(arguments: &mut Arguments, name: &str) -> Result<Endpoints> {
    let text = |item| match item {
        Value::Text(text) => Ok(text),
        other => Err(mismatch(name, "a string or a list of strings", &other)),
    };
    let list = match arguments.take(name) {
        Value::List(items) => items.into_iter().map(text).collect::<Result<Vec<_>>>()?.join(","),
        other => text(other)?,
    };
    endpoints::parse(&list).map_err(|error| Failure::invalid(error.to_string()))
}

fn file(arguments: &mut Arguments, name: &str) -> Result<PathBuf> {
    let typed = arguments.text(name)?;
    // Messages repeat a path, so a private key must not be taken for one.
    if typed.contains("-----BEGIN") {
        return Err(Failure::invalid(format!("`{name}` takes the path of a file, not its contents")));
    }
    ringfence_input::typed::file(typed.as_ref()).map_err(|why| Failure::invalid(format!("`{name}` {why}")))
}
