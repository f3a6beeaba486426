//! The client and the output that every command uses.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ringfence_client::environment::{self, Settings, SettingsError, endpoints::Endpoints};
use ringfence_client::{Client, ClientBuilder, ClusterStatus, Credentials, Error, Freshness};

use crate::args::{Global, ReadArgs, tls::TlsArgs};
use crate::child::enclosing::Enclosing;
use crate::child::environment::surrounding;
use crate::cluster_status::{has_majority, reachable, was_removed};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::next_step::next_step;
use crate::output::{Object, Output};
use crate::tokens::Login;

/// The result of a command: its exit code, or why it failed.
pub type Done = Result<u8, Failure>;

/// Timeout for auxiliary requests, such as the status request that explains a failure. To answer a
/// status request, a member may need a second to query the other members.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// A command that follows changes checks the cluster this often.
const OUTAGE_CHECK_PAUSE: Duration = Duration::from_secs(2);
/// A shorter outage, such as an election, gets no warning.
const OUTAGE_MIN: Duration = Duration::from_secs(5);
/// The deadline of a check that expects a quick answer.
const SHORT_CHECK: Duration = Duration::from_secs(1);
/// The client's default deadline.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const NO_LEADER_STEP: &str = "bring a majority of the members back: `ringfence cluster status` shows which are missing; \
                              reads with --stale still work";
const UNFENCED_STEP: &str =
    "writes under `run` and `once` need their locks; to write without those, as in a clean-up, add --unfenced";

/// The client, the output and the connection settings that a command works with.
pub struct Context {
    /// The client. It connects on the first request.
    pub client: Client,
    /// Prints results, as text or JSON.
    pub output: Output,
    /// The endpoints as URLs, to pass to child processes.
    pub endpoints: Endpoints,
    /// The given TLS options, to pass to child processes.
    pub tls: TlsArgs,
    /// The given credentials file, to pass to child processes.
    pub credentials: Option<PathBuf>,
    /// The value of `--timeout`.
    pub timeout: Duration,
    /// The token that identifies the client.
    pub login: Login,
    /// The claims of the enclosing `run` commands.
    pub enclosing: Enclosing,
    /// The builder of `client`, for creating more clients.
    builder: ClientBuilder,
    /// Whether the cluster has answered any request of this process.
    answered: AtomicBool,
}

impl Context {
    /// Makes the client. Must be called within the runtime. With `uses_variables`, the client logs
    /// in as `RINGFENCE_USER`, unless it was given a token's file.
    ///
    /// The enclosing claims fence all of the client's writes, unless the command `holds_claims`.
    /// Its own claims then fence its writes, because it may outlive the enclosing `run`.
    pub fn new(global: &Global, uses_variables: bool, holds_claims: bool) -> Result<Self, Failure> {
        let TlsArgs { cacert, cert, cert_key } = global.tls.clone();
        let credentials = global.token.credentials.clone();
        let settings = Settings { endpoints: Some(global.endpoints.clone()), cacert, cert, cert_key, credentials };
        // Only the login: the arguments have read the other variables.
        let (_, own_login) = environment::Login::default().or_environment(settings.clone())?;
        let own_login = if uses_variables { own_login } else { environment::Login::default() };
        let password_file = own_login.password_file.clone();
        let login = Login { file: settings.token_file().filter(|_| password_file.is_none()), password_file };
        let endpoints = settings.urls();
        let mut builder = own_login
            .builder(&settings)?
            .without_lease_thread()
            .numbered_writes(ringfence_client::environment::numbered_writes()?);
        if let Some(timeout) = global.timeout {
            builder = builder.deadline(timeout).connect_timeout(timeout.min(Duration::from_secs(2)));
        }
        // A parent process passes its trace context in this variable.
        if let Ok(trace) = std::env::var("TRACEPARENT") {
            builder = builder.traceparent(move || Some(trace.clone()));
        }
        let claims = if global.unfenced { Vec::new() } else { surrounding() };
        if !holds_claims {
            builder = builder.fence(claims.iter().map(|claim| claim.fence(&endpoints.0)).collect());
        }
        let client = builder.clone().build()?;
        let timeout = global.timeout.unwrap_or(TIMEOUT_DEFAULT);
        Ok(Self {
            enclosing: Enclosing::new(client.with_deadline(timeout.min(STATUS_TIMEOUT)), endpoints.0.clone(), claims),
            client,
            output: Output::new(global.json),
            endpoints,
            tls: global.tls.clone(),
            credentials: global.token.credentials.clone(),
            timeout,
            login,
            builder,
            answered: AtomicBool::new(false),
        })
    }

    /// Notes that the cluster has answered.
    pub fn note_answer(&self) {
        self.answered.store(true, Ordering::Relaxed);
    }

    /// Whether the cluster has ever answered. If it hasn't yet, this sends a status request to find
    /// out.
    pub async fn is_answered(&self) -> bool {
        if !self.answered.load(Ordering::Relaxed) && self.impatient().cluster().status(true).await.is_ok() {
            self.note_answer();
        }
        self.answered.load(Ordering::Relaxed)
    }

    /// Whether a member has answered so far. Sends no request.
    pub fn was_answered(&self) -> bool {
        self.answered.load(Ordering::Relaxed)
    }

    /// Awaits work that outlasts outages in silence, and warns when one begins and when it ends.
    pub async fn reporting_outages<T>(&self, work: impl Future<Output = T>) -> T {
        let reporting = async {
            let mut was_out = false;
            loop {
                tokio::time::sleep(OUTAGE_CHECK_PAUSE).await;
                let outage = self.outage().await;
                match (&outage, was_out) {
                    (Some(error), false) => self.output.warn(&format!("no changes arrive, still trying: {error}")),
                    (None, true) => self.output.warn("the cluster answers again"),
                    _ => {}
                }
                was_out = outage.is_some();
            }
        };
        tokio::select! {
            biased;
            done = work => done,
            never = reporting => never,
        }
    }

    /// Returns why no member answers, if none does. A proxy may send several calls in a row to a
    /// hung member, so short checks come first.
    async fn outage(&self) -> Option<Error> {
        let mut outage = None;
        for time in [SHORT_CHECK, SHORT_CHECK, SHORT_CHECK, OUTAGE_MIN] {
            let answer = self.client.with_deadline(time).cluster().members().await;
            outage = Some(answer.err().filter(|error| !matches!(error, Error::Refused { .. }))?);
        }
        outage
    }

    /// Builds a client that authenticates with this token.
    pub fn client_with(&self, token: &str) -> Result<Client, Failure> {
        Ok(self.builder.clone().credentials(Credentials::token(token)).build()?)
    }

    /// A client like [`Context::client`], with connections of its own.
    pub fn another_client(&self) -> Result<Client, Failure> {
        Ok(self.builder.clone().build()?)
    }

    /// Like [`Context::impatient`], but the client begins with this endpoint alone.
    pub fn impatient_at(&self, endpoint: String) -> Option<Client> {
        Some(self.builder.clone().only_at(endpoint).build().ok()?.with_deadline(self.timeout.min(STATUS_TIMEOUT)))
    }

    /// Makes a client that sends this token.
    pub fn with_token(&self, token: &str) -> Result<Client, Failure> {
        Ok(self.builder.clone().credentials(ringfence_client::Credentials::token(token)).build()?)
    }

    /// Returns a client with a short deadline, for requests that don't justify a long wait.
    pub fn impatient(&self) -> Client {
        self.client.with_deadline(self.timeout.min(STATUS_TIMEOUT))
    }

    /// Returns a client whose reads have the requested freshness. Commands that read keys don't
    /// need this client, because they set the freshness in each read's options.
    pub fn reading(&self, read: ReadArgs) -> Client {
        self.client.with_freshness(freshness(read))
    }

    /// Returns the environment variables that let a child command connect to the same cluster, and
    /// authenticate as the same user.
    pub fn cluster_variables(&self) -> Vec<(&'static str, String)> {
        let mut environment = vec![("RINGFENCE_ENDPOINTS", self.endpoints.0.join(","))];
        environment.extend(self.tls.environment());
        // The command may change its directory.
        for (name, file) in
            [("RINGFENCE_CREDENTIALS", &self.credentials), ("RINGFENCE_PASSWORD_FILE", &self.login.password_file)]
        {
            let file = file.as_ref().and_then(|file| std::path::absolute(file).ok());
            environment.extend(file.as_ref().and_then(|file| file.to_str()).map(|file| (name, file.to_owned())));
        }
        environment
    }

    /// Prints a command's result, as JSON or as text, and ends the command with success.
    pub fn finish(&self, object: impl FnOnce() -> Object, line: impl FnOnce() -> String) -> Done {
        self.output.either(object, line).map(|()| exit::DONE)
    }

    /// Adds the likely cause to a failure. If access was refused, the cause may be a missing login.
    /// If the request got no answer, the cause comes from the cluster's status. If no member
    /// answers the status request either, the message lists the endpoints.
    pub async fn explain(&self, mut failure: Failure) -> Failure {
        if failure.is_foreign {
            return failure;
        }
        if matches!(failure.reason.as_str(), "FORBIDDEN" | "UNIDENTIFIED") {
            let mut failure = self.login.explain(failure, &self.endpoints.0, self.tls.cert.is_some());
            if failure.reason == "FORBIDDEN" && !self.enclosing.is_empty() {
                failure.next += "; if it is the right to check an enclosing lock, --unfenced writes without that check";
            }
            return failure;
        }
        // Ask for the status only if the cluster was unavailable. Don't ask after a TLS trust
        // error, because the status request would fail in the same way.
        if !matches!(failure.code, exit::UNAVAILABLE | exit::UNKNOWN) || failure.reason == "UNTRUSTED" {
            return failure;
        }
        match self.impatient().cluster().status(false).await {
            Ok(status) if was_removed(&status) => {
                failure.message += &format!(" (node {} was removed from the cluster)", status.answered_by);
                failure.next = "name the cluster's current members in --endpoints".to_owned();
            }
            Ok(ClusterStatus { rescue: Some(rescue), .. }) => failure.next = rescue,
            Ok(status) if own_wait(&status).is_some() => {
                if let Some(why) = own_wait(&status).filter(|why| !failure.message.contains(why)) {
                    failure.message += &format!(" ({why})");
                }
            }
            Ok(status) if status.leader.is_none() && status.members.iter().any(|member| member.leader.is_some()) => {
                failure.message += &format!(" (node {} is cut off from the leader)", status.answered_by);
            }
            Ok(status) if status.leader.is_none() || !has_majority(&status) => {
                // Report a missing majority even if the status names a leader: an isolated member
                // may still believe that it leads.
                let lacks = if has_majority(&status) { "leader" } else { "majority" };
                failure.message += &format!(" (the cluster has no {lacks}, {})", reachable(&status));
                if failure.code == exit::UNAVAILABLE {
                    failure.next = NO_LEADER_STEP.to_owned();
                }
            }
            Ok(_) => {}
            Err(_) if self.endpoints.0.iter().all(|endpoint| failure.message.contains(endpoint)) => {}
            Err(_) => failure.message += &format!(" (asked {})", self.endpoints.0.join(", ")),
        }
        failure
    }
}

/// If the member that answered is waiting for something before it participates in its cluster,
/// returns what it is waiting for.
fn own_wait(status: &ClusterStatus) -> Option<&str> {
    status.members.iter().find(|member| member.member.id == status.answered_by)?.waits_for.as_deref()
}

/// Converts `--stale` and `--min-revision` to the client's freshness.
pub fn freshness(read: ReadArgs) -> Freshness {
    match (read.stale, read.min_revision) {
        (_, Some(min_revision)) => Freshness::Stale { min_revision },
        (true, None) => Freshness::Stale { min_revision: 0 },
        (false, None) => Freshness::Linearizable,
    }
}

impl From<SettingsError> for Failure {
    /// Rewords the error so that it names the CLI's flags, which the client library doesn't know
    /// about.
    fn from(error: SettingsError) -> Self {
        match error {
            SettingsError::HttpsWithoutCa => Self::usage(
                "an endpoint with https needs --cacert or RINGFENCE_CACERT, the CAs of the members' certificates",
            ),
            SettingsError::CertificateWithoutCa => {
                Self::usage("--cert and --cert-key need --cacert, the CAs of the members' certificates")
            }
            SettingsError::IncompleteIdentity => {
                Self::usage("--cert and --cert-key belong together: give both, or neither")
            }
            SettingsError::Unreadable { file, source } => Self::io(&file.display().to_string(), &source),
            other => Self::usage(other.to_string()),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::Refused { reason, message, .. } if reason == "NOT_HELD" => {
                return Self::no(reason, message).next(UNFENCED_STEP);
            }
            Error::Unavailable { .. } | Error::Timeout { .. } | Error::Untrusted { .. } => exit::UNAVAILABLE,
            Error::Unknown { .. } | Error::AnswerLost { .. } => exit::UNKNOWN,
            Error::SessionLost { .. } | Error::NotHeld { .. } => exit::NO,
            Error::LockHeld { .. } => exit::NOT_GRANTED,
            Error::InvalidArgument { .. } => exit::USAGE,
            Error::Compacted { .. } | Error::TooSlow { .. } | Error::Refused { .. } => exit::REFUSED,
            _ => exit::INTERNAL,
        };
        let message = match &error {
            Error::Refused { message, .. } => message.clone(),
            other => other.to_string(),
        };
        let failure = Self::new(code, &error.kind().to_uppercase(), message).next(next_step(&error));
        Self { limit: error.exceeded_limit().map(Box::from), ..failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_known_by_its_metadata() {
        let metadata = [("what".to_owned(), "deleted keys".to_owned())].into();
        let refused = Error::Refused { reason: "LIMIT_EXCEEDED".to_owned(), message: "too many".to_owned(), metadata };
        assert_eq!(Failure::from(refused).limit.as_deref(), Some("deleted keys"));
    }

    #[test]
    fn each_kind_of_error_has_its_exit_code() {
        let message = || "m".to_owned();
        let refused =
            Error::Refused { reason: "KEY_IS_CLAIM".to_owned(), message: message(), metadata: Default::default() };
        let cases = [
            (Error::Unavailable { message: message() }, exit::UNAVAILABLE, "UNAVAILABLE"),
            (Error::Timeout { message: message() }, exit::UNAVAILABLE, "TIMEOUT"),
            (Error::Untrusted { message: message() }, exit::UNAVAILABLE, "UNTRUSTED"),
            (Error::Unknown { message: message() }, exit::UNKNOWN, "UNKNOWN"),
            (Error::SessionLost { session: 1 }, exit::NO, "SESSION_LOST"),
            (Error::NotHeld { token: 1, message: message() }, exit::NO, "NOT_HELD"),
            (Error::LockHeld { message: message() }, exit::NOT_GRANTED, "LOCK_HELD"),
            (Error::Compacted { compacted: 1 }, exit::REFUSED, "COMPACTED"),
            (Error::InvalidArgument { message: message() }, exit::USAGE, "INVALID_ARGUMENT"),
            (refused, exit::REFUSED, "KEY_IS_CLAIM"),
        ];
        for (error, code, reason) in cases {
            let failure = Failure::from(error);
            assert_eq!((failure.code, failure.reason.as_str()), (code, reason));
        }
    }

    #[test]
    fn min_revision_implies_a_stale_read() {
        let read = |stale, min_revision| freshness(ReadArgs { stale, min_revision });
        assert_eq!(read(false, None), Freshness::Linearizable);
        assert_eq!(read(true, None), Freshness::Stale { min_revision: 0 });
        assert_eq!(read(false, Some(7)), Freshness::Stale { min_revision: 7 });
    }
}
