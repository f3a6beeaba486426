//! The server's side of SASL DIGEST-MD5 (RFC 2831), without integrity or privacy, as in ZooKeeper.
//!
//! The client sends an empty token and gets a nonce. The client then sends a hash of the nonce and
//! the password. The server replies with a second hash, which proves that the server knows the
//! password too.

mod jaas;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt};

use md5::{Digest as _, Md5};

pub use self::jaas::SaslUsers;
use crate::refusals::Limit;

const REALM: &str = "zk-sasl-md5";
/// The RFC's limit for a client's response.
const RESPONSE_BYTES_MAX: usize = 4096;

/// Why a login failed. The message is logged, so it contains no secrets.
#[derive(Debug, PartialEq, Eq)]
pub enum Failure {
    NoUsers,
    OtherMechanism,
    Malformed,
    UnknownUser(String),
    WrongPassword(String),
    Over(Limit),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoUsers => write!(
                f,
                "it asks for SASL, and this member has no SASL users; set zookeeper_sasl_jaas, or start the client \
                 with -Dzookeeper.sasl.client=false"
            ),
            Self::OtherMechanism => write!(f, "its SASL mechanism, such as Kerberos, isn't supported; use DIGEST-MD5"),
            Self::Malformed => write!(f, "its SASL response isn't valid for DIGEST-MD5 with qop=auth"),
            Self::UnknownUser(user) => write!(f, "zookeeper_sasl_jaas has no SASL user {user:?}"),
            Self::WrongPassword(user) => write!(f, "the password of the SASL user {user:?} is wrong"),
            Self::Over(limit) => limit.fmt(f),
        }
    }
}

/// The result of one step of the SASL exchange.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub token: String,
    /// The user that has logged in. Only the last step sets this field.
    pub user: Option<String>,
}

/// The state of one connection's SASL login.
#[derive(Default)]
pub struct Exchange {
    /// The nonce of the pending challenge. It is valid for one response only.
    nonce: Option<String>,
}

impl Exchange {
    pub fn step(&mut self, token: &[u8], users: Option<&SaslUsers>) -> Result<Step, Failure> {
        match (self.nonce.take(), users) {
            // In DIGEST-MD5 the client's first token is empty. A client that sends any other first
            // token is using another mechanism.
            (None, _) if !token.is_empty() => Err(Failure::OtherMechanism),
            (_, None) => Err(Failure::NoUsers),
            (None, Some(_)) => {
                let nonce = self.nonce.insert(format!("{:032x}", rand::random::<u128>()));
                let token = format!(r#"realm="{REALM}",nonce="{nonce}",qop="auth",charset=utf-8,algorithm=md5-sess"#);
                Ok(Step { token, user: None })
            }
            (Some(nonce), Some(users)) => verify(token, &nonce, users),
        }
    }
}

fn verify(token: &[u8], nonce: &str, users: &SaslUsers) -> Result<Step, Failure> {
    let text = str::from_utf8(token).ok().filter(|text| text.len() <= RESPONSE_BYTES_MAX);
    let fields = text.and_then(directives).ok_or(Failure::Malformed)?;
    let optional = |name: &str| fields.get(name).map(String::as_str);
    let field = |name: &str| optional(name).ok_or(Failure::Malformed);
    let (user, cnonce, uri, response) =
        (field("username")?, field("cnonce")?, field("digest-uri")?, field("response")?);
    if field("nonce")? != nonce || field("nc")? != "00000001" || optional("qop").is_some_and(|qop| qop != "auth") {
        return Err(Failure::Malformed);
    }
    let shown = || format!("{user:.100}");
    let password = users.password(user).ok_or_else(|| Failure::UnknownUser(shown()))?;
    // As in ZooKeeper, the client acts as the user whose password it knows, regardless of
    // `authzid`.
    let authzid = optional("authzid").map(|id| format!(":{id}")).unwrap_or_default();
    let hash = |secret: &[u8], method: &str| {
        let hex = |hash: Md5| format!("{:032x}", u128::from_be_bytes(hash.finalize().into()));
        let session = Md5::new_with_prefix(Md5::digest(secret)).chain_update(format!(":{nonce}:{cnonce}{authzid}"));
        let (session, request) = (hex(session), hex(Md5::new_with_prefix(format!("{method}:{uri}"))));
        hex(Md5::new_with_prefix(format!("{session}:{nonce}:00000001:{cnonce}:auth:{request}")))
    };
    // Accept both encodings. The RFC says to hash each part as Latin-1 where possible, but some
    // clients always hash UTF-8.
    let parts = [user, optional("realm").unwrap_or_default(), password];
    let secrets = [parts.map(latin_1_or_utf_8).join(&b':'), parts.join(":").into_bytes()];
    // The comparison's timing leaks nothing, since the nonce is never used again.
    let secret = secrets.iter().find(|secret| hash(secret, "AUTHENTICATE") == response);
    let secret = secret.ok_or_else(|| Failure::WrongPassword(shown()))?;
    Ok(Step { token: format!("rspauth={}", hash(secret, "")), user: Some(user.to_owned()) })
}

fn latin_1_or_utf_8(text: &str) -> Vec<u8> {
    text.chars().map(u8::try_from).collect::<Result<_, _>>().unwrap_or_else(|_| text.into())
}

/// Parses `name=value,name="value"`. A name may occur only once.
fn directives(mut text: &str) -> Option<BTreeMap<String, String>> {
    let mut fields = BTreeMap::new();
    loop {
        text = text.trim_start_matches([',', ' ', '\t', '\r', '\n']);
        if text.is_empty() {
            return Some(fields);
        }
        let (name, rest) = text.split_once('=')?;
        let (value, rest) = match rest.trim_start().strip_prefix('"') {
            Some(rest) => quoted(rest)?,
            None => {
                let (value, rest) = rest.split_once(',').unwrap_or((rest, ""));
                (value.trim().to_owned(), rest)
            }
        };
        if fields.insert(name.trim().to_ascii_lowercase(), value).is_some() {
            return None;
        }
        text = rest;
    }
}

/// Reads a quoted value up to its closing quote, and returns the value and the remaining text. A
/// backslash escapes the next character.
fn quoted(text: &str) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            '\\' => value.push(chars.next()?),
            '"' => return Some((value, chars.as_str())),
            char => value.push(char),
        }
    }
}
