//! Creates clients, and releases their locks when they are closed or the program exits.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures::future::join_all;
use parking_lot::Mutex;
use ringfence_client::{
    Client, Error,
    environment::{Login, Settings, endpoints, endpoints::Endpoints, numbered_writes},
};
use tokio::{sync::oneshot, time::timeout};

use crate::{
    arguments::{Arguments, mismatch},
    failure::{Failure, Result},
    scope::{STOP_TIME_MAX, Scope},
    value::Value,
};

pub struct Connection {
    /// `None` once the client is closed. Dropping the sender lets [`Connections`] forget the
    /// client.
    client: Mutex<Option<(Client, oneshot::Sender<()>)>>,
    /// Ends when the client is closed or the program exits.
    pub scope: Arc<Scope>,
    /// The members that the program has named.
    pub endpoints: Vec<String>,
}

impl Connection {
    pub fn client(&self) -> Result<Client> {
        self.client.lock().as_ref().map(|(client, _)| client.clone()).ok_or_else(Failure::closed)
    }

    /// Awaits `wait`, but stops early if the client is closed or the program exits.
    pub async fn while_open<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        self.client()?;
        let mut ending = self.scope.join();
        tokio::select! {
            biased;
            _ = ending.changed() => Err(Failure::closed()),
            result = wait => result,
        }
    }
}

/// The clients of one engine. A client stays in the list until it has withdrawn its claims, so that
/// an exiting program can wait for the withdrawal.
#[derive(Default)]
pub struct Connections {
    last_number: AtomicU64,
    all: Arc<Mutex<BTreeMap<u64, ScopedClient>>>,
}

type ScopedClient = (Client, Arc<Scope>);

impl Connections {
    /// Creates a client. Returns the client's handle, and the settings that another process needs
    /// to reach the same cluster.
    pub fn open(&self, mut arguments: Arguments) -> Result<Value> {
        let given = Settings {
            endpoints: arguments.optional("endpoints", members)?,
            cacert: arguments.optional("cacert", file)?,
            cert: arguments.optional("cert", file)?,
            cert_key: arguments.optional("certKey", file)?,
            credentials: arguments.optional("credentials", file)?,
        };
        let mut login = Login::default();
        login.user = arguments.optional("user", Arguments::text)?;
        login.password_file = arguments.optional("passwordFile", password_file)?;
        let deadline = arguments.optional("timeout", Arguments::positive_duration)?;
        let numbered = arguments.optional("numberedWrites", Arguments::flag)?;
        // The test kit's clients ignore the developer's environment variables.
        let is_isolated = arguments.flag("isolated")?;
        arguments.finish()?;
        let (mut settings, mut login) =
            if is_isolated { (given, login) } else { login.or_environment(given).map_err(Error::from)? };
        // Make the paths absolute: the client rereads these files later, and a daemon may have
        // changed its working directory by then.
        let files = [&mut settings.cacert, &mut settings.cert, &mut settings.cert_key, &mut settings.credentials];
        for path in files.into_iter().chain([&mut login.password_file]).flatten().filter(|path| path.exists()) {
            *path = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
        }
        let numbered = match numbered {
            None if !is_isolated => numbered_writes().map_err(Error::from)?,
            given => given.unwrap_or(true),
        };
        let mut builder =
            login.builder(&settings).map_err(Error::from)?.without_lease_thread().numbered_writes(numbered);
        if let Some(deadline) = deadline {
            builder = builder.deadline(deadline);
        }
        let connection = Arc::new(self.register(builder.build()?, settings.urls().0));
        Ok(Value::map([("handle", Value::handle(connection)), ("settings", describe(settings, login, numbered))]))
    }

    fn register(&self, client: Client, endpoints: Vec<String>) -> Connection {
        let (number, all) = (self.last_number.fetch_add(1, Ordering::Relaxed), self.all.clone());
        let (scope, (in_use, unused)) = (Arc::<Scope>::default(), oneshot::channel());
        all.lock().insert(number, (client.clone(), scope.clone()));
        let connection =
            Connection { client: Mutex::new(Some((client.clone(), in_use))), scope: scope.clone(), endpoints };
        tokio::spawn(async move {
            let _ = unused.await;
            scope.emptied().await;
            client.flush().await;
            all.lock().remove(&number);
        });
        connection
    }

    /// Releases the locks of all clients, and waits at most `STOP_TIME_MAX`. A lock whose release
    /// doesn't reach the cluster in time expires with its TTL.
    pub async fn release_all(&self) {
        let all: Vec<_> = self.all.lock().values().cloned().collect();
        let release = |(client, scope): ScopedClient| async move {
            scope.end().await;
            client.flush().await;
        };
        let _ = timeout(STOP_TIME_MAX, join_all(all.into_iter().map(release))).await;
    }
}

pub async fn close(mut arguments: Arguments) -> Result<Value> {
    let connection = arguments.target()?.require::<Connection>()?;
    let Some((client, _in_use)) = connection.client.lock().take() else { return Ok(Value::Null) };
    connection.scope.end().await;
    let _ = timeout(STOP_TIME_MAX, client.flush()).await;
    Ok(Value::Null)
}

/// Turns the "client is closed" error into null. A program's loop over leadership terms or over
/// changes then ends without an exception.
pub fn null_if_closed(failure: Failure) -> Result<Value> {
    if failure.code == Failure::closed().code { Ok(Value::Null) } else { Err(failure) }
}

fn describe(settings: Settings, login: Login, numbered: bool) -> Value {
    let path = |path: Option<PathBuf>| path.map(|path| path.display().to_string()).into();
    Value::map([
        ("endpoints", settings.urls().0.into()),
        ("credentials", path(settings.token_file().filter(|_| login.user.is_none()))),
        ("user", login.user.into()),
        ("passwordFile", path(login.password_file)),
        ("numberedWrites", Value::Bool(numbered)),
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

/// The value may be the password itself, so the message repeats no part of it.
fn password_file(arguments: &mut Arguments, name: &str) -> Result<PathBuf> {
    let typed = arguments.text(name)?;
    ringfence_input::typed::file(typed.as_ref()).map_err(|_| Failure::invalid("the password's file must be a path"))
}

fn file(arguments: &mut Arguments, name: &str) -> Result<PathBuf> {
    let typed = arguments.text(name)?;
    // Refuse PEM text that was passed in place of a path. Later error messages quote the path, and
    // would otherwise reveal a private key.
    if typed.contains("-----BEGIN") {
        return Err(Failure::invalid(format!("`{name}` takes the path of a file, not its contents")));
    }
    ringfence_input::typed::file(typed.as_ref()).map_err(|why| Failure::invalid(format!("`{name}` {why}")))
}
