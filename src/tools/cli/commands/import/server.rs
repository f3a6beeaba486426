//! Connections to etcd and to the cluster. The import uses etcd's API for both.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ringfence_client::Client;
use ringfence_etcd_proto::etcdserverpb::auth_client::AuthClient;
use ringfence_etcd_proto::etcdserverpb::kv_client::KvClient;
use ringfence_etcd_proto::etcdserverpb::lease_client::LeaseClient;
use ringfence_etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use ringfence_etcd_proto::etcdserverpb::watch_client::WatchClient;
use ringfence_etcd_proto::etcdserverpb::{AuthenticateRequest, StatusRequest};
use ringfence_tls::{Connector, lookup};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::interceptor::InterceptedService;
use tonic::service::{Interceptor, interceptor};
use tonic::transport::{self, Endpoint};
use tonic::{Code, Request, Response, Status};

use super::error::{ImportError, cause};
use crate::output::exit;
use crate::output::failure::Failure;

/// Keepalive settings. A dead connection is detected within the period plus the timeout.
const PING_PERIOD: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that adds the caller's token to each call.
pub type Channel = InterceptedService<transport::Channel, TokenInterceptor>;

/// The endpoints of etcd or of the cluster, and the settings for connecting to them.
pub struct Server {
    /// The system's name in messages.
    pub name: &'static str,
    pub endpoints: Vec<String>,
    pub tls: Option<Connector>,
    pub auth: Arc<Auth>,
    pub connect_timeout: Duration,
}

/// How the import authenticates to etcd or to the cluster.
pub enum Auth {
    /// By a certificate, or not at all.
    None,
    /// As this client of the cluster does.
    Like(Client),
    /// By a password, which etcd exchanges for a token.
    Password { user: String, password: String },
}

/// A connection to a reachable member of etcd or of the cluster.
pub struct Member {
    side: &'static str,
    pub endpoint: String,
    pub version: String,
    pub cluster: u64,
    channel: Channel,
    /// The same connection without the token interceptor, for logins.
    connection: transport::Channel,
    auth: Arc<Auth>,
    token: TokenInterceptor,
    /// Locked while a call fetches a new token, so that concurrent calls don't each fetch one.
    login: tokio::sync::Mutex<()>,
}

/// The name and value of the gRPC metadata entry that carries the token.
type Token = Option<(&'static str, MetadataValue<Ascii>)>;

/// Adds the newest token to each call.
#[derive(Clone)]
pub struct TokenInterceptor(Arc<Mutex<Token>>);

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some((name, value)) = self.0.lock().clone() {
            request.metadata_mut().insert(name, value);
        }
        Ok(request)
    }
}

impl Member {
    fn token(&self) -> Token {
        self.token.0.lock().clone()
    }

    /// Makes a call. If the token is rejected, gets a new one and makes the call again: etcd's
    /// tokens expire after minutes, and when users or roles change.
    pub async fn ask<T>(&self, call: impl AsyncFn() -> Result<Response<T>, Status>) -> Result<T, ImportError> {
        let token = self.token();
        let mut answer = call().await;
        if answer.as_ref().is_err_and(is_about_token) && self.renew_token(&token).await? {
            answer = call().await;
        }
        answer.map(Response::into_inner).map_err(|status| ImportError::of(self.side, &status))
    }

    /// Gets a new token unless another call has already done so. Returns whether the current token
    /// differs from `used`.
    async fn renew_token(&self, used: &Token) -> Result<bool, ImportError> {
        let _login = self.login.lock().await;
        if self.token() == *used {
            let renewed = self.auth.token(self.side, &self.connection).await?;
            *self.token.0.lock() = renewed;
        }
        Ok(self.token() != *used)
    }

    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Returns the member's newest revision.
    pub async fn revision(&self) -> Result<i64, ImportError> {
        let status = self.ask(async || MaintenanceClient::new(self.channel.clone()).status(StatusRequest {}).await);
        Ok(status.await?.header.map_or(0, |header| header.revision))
    }

    pub fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }
}

fn is_about_token(status: &Status) -> bool {
    ["invalid auth token", "revision of auth store is old"].iter().any(|text| status.message().contains(text))
}

impl Server {
    /// Connects to the first member that answers and knows a leader. If there is no such member,
    /// the error lists each member's failure.
    pub async fn connect(&self) -> Result<Member, ImportError> {
        let mut said = Vec::new();
        for endpoint in &self.endpoints {
            match self.ask(endpoint).await {
                Ok(member) => return Ok(member),
                Err(ImportError::Transient(why)) => said.push(format!("{endpoint}: {why}")),
                Err(error) => return Err(error),
            }
        }
        Err(ImportError::Transient(format!("no member of {} can be used ({})", self.name, said.join("; "))))
    }

    async fn ask(&self, endpoint: &str) -> Result<Member, ImportError> {
        let connection = self.dial(endpoint).await?;
        let token = TokenInterceptor(Arc::new(Mutex::new(self.auth.token(self.name, &connection).await?)));
        let channel = interceptor::InterceptedService::new(connection.clone(), token.clone());
        let mut maintenance = MaintenanceClient::new(channel.clone());
        let status = maintenance.status(StatusRequest {}).await.map_err(|status| match status.code() {
            Code::Unimplemented => ImportError::Transient("it doesn't speak etcd's API, version 3".to_owned()),
            _ if self.tls.is_none() && status.source().is_some() => {
                ImportError::Transient(format!("{}; it may require TLS, or not be a client port", cause(&status)))
            }
            _ => ImportError::of(self.name, &status),
        })?;
        let status = status.into_inner();
        if status.leader == 0 {
            return Err(ImportError::Transient("it knows no leader".to_owned()));
        }
        let cluster = status.header.map_or(0, |header| header.cluster_id);
        Ok(Member {
            side: self.name,
            endpoint: endpoint.to_owned(),
            version: status.version,
            cluster,
            channel,
            connection,
            auth: self.auth.clone(),
            token,
            login: tokio::sync::Mutex::default(),
        })
    }

    async fn dial(&self, endpoint: &str) -> Result<transport::Channel, ImportError> {
        let wrong = |error: transport::Error| ImportError::Transient(cause(&error));
        let dialled = Endpoint::from_shared(endpoint.to_owned())
            .map_err(wrong)?
            .connect_timeout(self.connect_timeout)
            .http2_keep_alive_interval(PING_PERIOD)
            .keep_alive_timeout(PING_TIMEOUT);
        lookup::prepare(dialled.uri().host().unwrap_or_default()).await;
        let connection = match &self.tls {
            Some(connector) => dialled.connect_with_connector(connector.clone()).await,
            None => dialled.connect_with_connector(lookup::plain_connector(self.connect_timeout)).await,
        };
        connection.map_err(wrong)
    }
}

impl Auth {
    async fn token(&self, side: &str, connection: &transport::Channel) -> Result<Token, ImportError> {
        let unfit = || ImportError::Fatal(Failure::usage("the token has characters that can't be sent"));
        match self {
            Self::None => Ok(None),
            Self::Like(client) => match client.access().authorization().await? {
                Some(value) => Ok(Some(("authorization", value.parse().map_err(|_| unfit())?))),
                None => Ok(None),
            },
            Self::Password { user, password } => {
                let request = AuthenticateRequest { name: user.clone(), password: password.clone() };
                match AuthClient::new(connection.clone()).authenticate(request).await {
                    Ok(answer) => Ok(Some(("token", answer.into_inner().token.parse().map_err(|_| unfit())?))),
                    Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
                    Err(status) if status.message().contains("authentication failed") => {
                        let why = format!("{side} rejected the password of {user:?}");
                        let step = "check --from-user and --from-password-file; `etcdctl user list` shows the users";
                        Err(ImportError::Fatal(Failure::new(exit::REFUSED, "PASSWORD_WRONG", why).next(step)))
                    }
                    Err(status) => Err(ImportError::of(side, &status)),
                }
            }
        }
    }
}
