//! `AUTH`, `HELLO` and `CLIENT`, and the commands that need no login.

use bytes::Bytes;
use ringfence_core::access::UserNamed;
use ringfence_service::{ServiceError, authorization::Need};

use super::{Connection, Result, describing::REDIS_VERSION};
use crate::{
    commands::{Action, Command, Control, arguments::option},
    numbers,
    reply::{Answer, Error, OK, Reply, SYNTAX, excerpt},
    sentinel,
    subscribers::Kind,
};

const DEFAULT_USER: &[u8] = b"default";
const NAME_BYTES_MAX: usize = 1024;
const WRONG_PASSWORD: Error = Error::fixed("WRONGPASS invalid username-password pair or user is disabled.");

impl Connection<'_> {
    /// Checks that the caller has a role, unless the command is one that clients send to a
    /// Sentinel. They send those without their login.
    pub(super) async fn require_role(&mut self, command: &Command, arguments: &[Bytes]) -> Result<()> {
        let is_for_sentinels = match command.action {
            Action::Connection(Control::Auth | Control::Quit | Control::Reset) => return Ok(()),
            Action::Connection(Control::Hello | Control::Sentinel | Control::Unsubscribe { .. }) => true,
            // The id would reveal the number of connections.
            Action::Connection(Control::Client) => option(&arguments[0]) != b"ID",
            Action::Connection(Control::Subscribe { patterns }) => {
                let kind = if patterns { Kind::Pattern } else { Kind::Channel };
                arguments.iter().all(|name| sentinel::has_events(kind, name))
            }
            // Some clients begin with `PING`, to find out whether they must log in.
            _ => command.name == "ping" && self.may_ping,
        };
        self.may_ping |= is_for_sentinels;
        if is_for_sentinels { Ok(()) } else { Ok(self.service.require(&Need::Role).await?) }
    }

    pub(super) async fn auth(&mut self, arguments: &[Bytes]) -> Result {
        match arguments {
            [_] if self.default_has_no_password().await? => Err(Error::fixed(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                 configuration is correct?",
            )
            .into()),
            [password] => self.log_in(DEFAULT_USER, password).await,
            [user, password] => self.log_in(user, password).await,
            _ => Err(SYNTAX.into()),
        }
    }

    /// Whether the user `default` needs no password, as in a Redis without `requirepass`.
    async fn default_has_no_password(&mut self) -> Result<bool> {
        let enforces_rules = self.service.enforces_rules().await?;
        Ok(!enforces_rules && self.shared.executor.replica.read(&UserNamed("default".to_owned())).is_err())
    }

    async fn log_in(&mut self, user: &[u8], password: &[u8]) -> Result {
        if user == DEFAULT_USER && self.default_has_no_password().await? {
            self.act_as(self.first_service.clone());
            return Ok(OK);
        }
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| WRONG_PASSWORD);
        let service = match self.first_service.log_in(text(user)?, text(password)?).await {
            Err(ServiceError::Unidentified(_)) => return Err(WRONG_PASSWORD.into()),
            service => service?,
        };
        self.act_as(service);
        Ok(OK)
    }

    pub(super) async fn hello(&mut self, arguments: &[Bytes]) -> Result {
        let resp3 = match arguments.first().map(|version| numbers::integer(version)) {
            None => self.resp3,
            Some(Some(version @ (2 | 3))) => version == 3,
            Some(Some(_)) => return Err(Error::fixed("NOPROTO unsupported protocol version").into()),
            Some(None) => return Err(Error::fixed("ERR Protocol version is not an integer or out of range").into()),
        };
        let (mut rest, mut login, mut name) = (arguments.get(1..).unwrap_or_default(), None, None);
        while let [word, after @ ..] = rest {
            match (&option(word)[..], after) {
                (b"AUTH", [user, password, after @ ..]) => (login, rest) = (Some((user, password)), after),
                (b"SETNAME", [given, after @ ..]) => (name, rest) = (Some(given), after),
                _ => return Err(Error::new(format!("ERR Syntax error in HELLO option '{}'", excerpt(word))).into()),
            }
        }
        if let Some((user, password)) = login {
            self.log_in(user, password).await?;
        }
        name.map(|name| self.set_name(name)).transpose()?;
        self.resp3 = resp3;
        Ok(Reply::map([
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(if resp3 { 3 } else { 2 })),
            ("id", Reply::Integer(self.id)),
            ("mode", Reply::bulk("standalone")),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ]))
    }

    pub(super) fn client(&mut self, arguments: &[Bytes]) -> Answer {
        match (&option(&arguments[0])[..], &arguments[1..]) {
            (b"ID", []) => Ok(Reply::Integer(self.id)),
            (b"GETNAME", []) => Ok(Reply::or_nil(self.name.clone())),
            (b"SETNAME", [name]) => self.set_name(name),
            (b"SETINFO", [_, _]) | (b"NO-EVICT" | b"NO-TOUCH", [_]) => Ok(OK),
            _ => Err(Error::subcommand("CLIENT", &arguments[0])),
        }
    }

    fn set_name(&mut self, name: &Bytes) -> Answer {
        if name.len() > NAME_BYTES_MAX {
            return Err(Error::new(format!("ERR Client names may have at most {NAME_BYTES_MAX} bytes.")));
        }
        if !name.iter().all(u8::is_ascii_graphic) {
            return Err(Error::fixed("ERR Client names cannot contain spaces, newlines or special characters."));
        }
        self.name = Some(name.clone()).filter(|name| !name.is_empty());
        Ok(OK)
    }
}
