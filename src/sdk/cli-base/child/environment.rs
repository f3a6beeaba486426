//! The environment variables in which `lock run` and similar commands describe their claim to the
//! child command. A `ringfence` that the child command starts reads the claim from these variables.
//!
//! The token and session variables are valid only for the lock or election that is named alongside
//! them. If `run` commands are nested, those variables describe the innermost claim. [`CLAIMS`]
//! also lists the outer claims, so that a command can find any enclosing claim by name.

use ringfence_client::{FenceClaim, Session};
use serde::{Deserialize, Serialize};

use crate::output::failure::Failure;
use crate::output::session_hex;
use crate::values::{any_number, bare, session_id};

/// The variables that hold the name of a lock, and the name of an election.
pub const LOCK: &str = "RINGFENCE_LOCK";
pub const ELECTION: &str = "RINGFENCE_ELECTION";
const TOKEN: &str = "RINGFENCE_TOKEN";
const TOKENS: &str = "RINGFENCE_TOKENS";
const SESSION: &str = "RINGFENCE_SESSION";
/// The variable that lists, as JSON, the claims of all enclosing `run` commands, the innermost
/// last.
const CLAIMS: &str = "RINGFENCE_CLAIMS";

/// A claim that an enclosing `run` command holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Surrounding {
    pub name: String,
    session: String,
    pub token: u64,
    /// The instance id of the claim's cluster, in hex. Older releases give none.
    pub instance: Option<String>,
    /// The endpoints at which the claim was made.
    #[serde(default)]
    pub endpoints: Vec<String>,
}

impl Surrounding {
    /// Describes the claim for a client with these endpoints. A claim that was made at the same
    /// endpoints always counts, because a restore changes the cluster's instance id.
    pub fn fence(&self, endpoints: &[String]) -> FenceClaim {
        let instance = self.instance.as_ref().filter(|_| self.endpoints != endpoints);
        let instance = instance.and_then(|id| u64::from_str_radix(id, 16).ok());
        FenceClaim { name: self.name.clone(), token: self.token, instance }
    }

    pub(super) fn is(&self, session: u64, token: u64) -> bool {
        self.token == token && self.session == session_hex(session)
    }
}

/// Returns the environment variables for the child command of a `run` subcommand. The claim's name
/// is stored in the variable called `variable`. For a lock set, the variables that hold a single
/// name or token describe the set's first lock.
pub(super) fn variables(
    variable: &'static str,
    endpoints: &[String],
    mut claims: Vec<Surrounding>,
    session: &Session,
    set: &[(String, u64)],
) -> Vec<(&'static str, String)> {
    let instance = session.client().cluster_instance().map(|id| format!("{id:016x}"));
    let session = session_hex(session.id());
    claims.extend(set.iter().cloned().map(|(name, token)| Surrounding {
        name,
        session: session.clone(),
        token,
        instance: instance.clone(),
        endpoints: endpoints.to_vec(),
    }));
    let (name, token) = set.first().cloned().unwrap_or_default();
    let tokens: Vec<String> = set.iter().map(|(_, token)| token.to_string()).collect();
    vec![
        (variable, name),
        (TOKEN, token.to_string()),
        (TOKENS, tokens.join(" ")),
        (SESSION, session),
        claims_variable(&claims),
    ]
}

pub(super) fn claims_variable(claims: &[Surrounding]) -> (&'static str, String) {
    // Plain structures always serialize.
    (CLAIMS, serde_json::to_string(claims).unwrap_or_default())
}

/// Returns the claims of all enclosing `run` commands, the innermost last.
pub fn surrounding() -> Vec<Surrounding> {
    outer(&|name| std::env::var(name).ok())
}

/// Returns the session and the token of each claim that an enclosing `run` holds on this name.
pub fn enclosing(name: &str) -> Vec<(String, u64)> {
    let claims = surrounding().into_iter();
    claims.filter(|claim| claim.name == name).map(|claim| (claim.session, claim.token)).collect()
}

/// A session id and a token. Either may be unknown.
type SessionAndToken = (Option<u64>, Option<u64>);

type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

fn outer(environment: Environment<'_>) -> Vec<Surrounding> {
    environment(CLAIMS).and_then(|claims| serde_json::from_str(&claims).ok()).unwrap_or_default()
}

/// If the session or the token for the claim on `name` wasn't given, takes it from the environment,
/// provided that the environment describes the same claim.
pub fn complete(name: &str, session: Option<u64>, token: Option<u64>) -> Result<SessionAndToken, Failure> {
    complete_from(&|name| std::env::var(name).ok(), name, session, token)
}

fn complete_from(
    environment: Environment<'_>,
    name: &str,
    session: Option<u64>,
    token: Option<u64>,
) -> Result<SessionAndToken, Failure> {
    if session.is_some() && token.is_some() {
        return Ok((session, token));
    }
    let around = around(environment, name)?;
    let same_session = around.iter().filter(|(known, _)| session.is_none() || known.is_none() || *known == session);
    // A session may hold several permits of one semaphore. The token then selects the claim.
    let mut candidates = same_session.rev();
    let first = candidates.clone().next();
    let found = candidates.find(|(_, known)| token.is_some() && *known == token).or(first);
    let (known_session, known_token) = found.copied().unwrap_or_default();
    Ok((session.or(known_session), token.or(known_token)))
}

/// Returns the session and token of each enclosing claim on `name`, the innermost last.
fn around(environment: Environment<'_>, name: &str) -> Result<Vec<SessionAndToken>, Failure> {
    let variable = |name: &str| environment(name).filter(|text| !bare(text).is_empty());
    let read = |name: &str, parse: fn(&str) -> Result<u64, String>| {
        let value = variable(name).map(|text| parse(&text)).transpose();
        value.map_err(|error| Failure::usage(format!("the variable {name} can't be read: {error}")))
    };
    let claims = outer(environment);
    let session_and_token = |claim: &Surrounding| (session_id(&claim.session).ok(), Some(claim.token));
    let mut around: Vec<_> = claims.iter().filter(|claim| claim.name == name).map(session_and_token).collect();
    let names: Vec<_> = [LOCK, ELECTION].into_iter().filter_map(variable).collect();
    // The user may set the session and token variables by hand. Those variables apply if the lock
    // and election variables are both unset, or if one of the two equals `name`.
    if names.is_empty() || names.iter().any(|known| known == name) {
        let innermost = (read(SESSION, session_id)?, read(TOKEN, any_number)?);
        if claims.last().is_none_or(|last| session_and_token(last) != innermost) {
            around.push(innermost);
        }
    }
    Ok(around)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(variables: &[(&str, &str)], name: &str, given: SessionAndToken) -> SessionAndToken {
        let environment =
            |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        complete_from(&environment, name, given.0, given.1).expect("can be read")
    }

    const NONE: SessionAndToken = (None, None);

    #[test]
    fn variables_apply_only_to_their_own_name() {
        let outer = [(LOCK, "outer"), (SESSION, "a"), (TOKEN, "7")];
        assert_eq!(found(&outer, "outer", NONE), (Some(10), Some(7)));
        assert_eq!(found(&outer, "inner", NONE), NONE);
        assert_eq!(found(&outer, "inner", (Some(11), None)), (Some(11), None));
        assert_eq!(found(&outer, "inner", (None, Some(8))), (None, Some(8)));
    }

    #[test]
    fn options_override_variables_and_claims_are_never_mixed() {
        let outer = [(LOCK, "outer"), (SESSION, "a"), (TOKEN, "7")];
        assert_eq!(found(&outer, "outer", (Some(10), None)), (Some(10), Some(7)));
        assert_eq!(found(&outer, "outer", (Some(11), None)), (Some(11), None), "another session's token is unknown");
        assert_eq!(found(&outer, "outer", (None, Some(8))), (Some(10), Some(8)), "a session may have several claims");
    }

    #[test]
    fn every_claim_around_a_command_is_found_by_its_name() {
        let claims = r#"[{"name":"e","session":"a","token":7},{"name":"l","session":"b","token":8}]"#;
        let inner = [(ELECTION, "e"), (LOCK, "l"), (SESSION, "b"), (TOKEN, "8"), (CLAIMS, claims)];
        assert_eq!(found(&inner, "e", NONE), (Some(10), Some(7)));
        assert_eq!(found(&inner, "l", NONE), (Some(11), Some(8)));
        assert_eq!(found(&inner, "x", NONE), NONE);
        let twice = r#"[{"name":"l","session":"a","token":7},{"name":"l","session":"b","token":8}]"#;
        let inner = [(LOCK, "l"), (SESSION, "b"), (TOKEN, "8"), (CLAIMS, twice)];
        assert_eq!(found(&inner, "l", NONE), (Some(11), Some(8)));
        assert_eq!(found(&inner, "l", (None, Some(7))), (Some(10), Some(7)));
        assert_eq!(found(&inner, "l", (Some(10), None)), (Some(10), Some(7)));
    }

    #[test]
    fn variables_set_by_hand_apply_to_any_name() {
        assert_eq!(found(&[(SESSION, "a")], "l", NONE), (Some(10), None));
        assert_eq!(found(&[(SESSION, "\"a\""), (TOKEN, "")], "l", (None, Some(7))), (Some(10), Some(7)));
        assert_eq!(found(&[(TOKEN, "7")], "l", (Some(10), None)), (Some(10), Some(7)));
        let odd = |name: &str| (name == SESSION).then(|| "nonsense".to_owned());
        let error = complete_from(&odd, "l", None, None).expect_err("no session");
        assert!(error.message.contains(SESSION), "{error:?}");
    }
}
