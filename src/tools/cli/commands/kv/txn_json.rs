//! Parses a transaction from one JSON object, the form that programs write.
//!
//! ```json
//! {"if":   [{"key": "k", "version": 0}, {"key": "k", "value": "v", "is": "!="},
//!           {"lock": "l", "holds": 12}],
//!  "then": [{"put": {"key": "k", "value": "v", "session": "1f",
//!                    "sequential": true, "prev": true}},
//!           {"delete": {"prefix": "jobs/", "prev": true}},
//!           {"txn": {"if": [{"prefix": "jobs/", "version": 0}],
//!                    "then": [{"put": {"key": "idle", "keep_value": true}}]}}],
//!  "else": [{"get": {"key": "k"}}, {"list": {"prefix": "jobs/", "keys_only": true, "limit": 5}}]}
//! ```
//!
//! The fields `key`, `prefix`, `value` and `lock` each have a base64 variant for arbitrary bytes,
//! such as `key_base64`. Numbers may be given as strings, because JavaScript rounds 64-bit numbers,
//! and shells have only strings.

use std::fmt;

use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{DecodeError, Engine};
use ringfence_client::{Compare, DeleteOptions, GetOptions, Op, PutOptions, Txn};
use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};

use super::txn_syntax::{Relation, number, parse_number, value};
use crate::options::Optional;
use crate::values;

/// Why a JSON transaction can't be read.
#[derive(Debug, thiserror::Error)]
pub enum JsonError {
    /// The input isn't JSON, or doesn't have a transaction's structure.
    #[error("the transaction is not acceptable JSON: {error}{hint}")]
    Form {
        /// The parser's error, with its position.
        error: serde_json::Error,
        /// A hint about the faulty line. The hint may be empty.
        hint: String,
    },
    /// The input is empty, for example because the program that should have produced it failed.
    #[error("the transaction is empty; {{}} is one that does nothing")]
    Empty,
    /// A field is missing, is given in two forms, or conflicts with another. The message names the
    /// entry, such as `if[0]`, and the cause.
    #[error("{0}")]
    Field(String),
}

/// Reads a transaction.
pub fn txn(text: &str) -> Result<Txn, JsonError> {
    if text.trim().is_empty() {
        return Err(JsonError::Empty);
    }
    let json: TxnJson =
        serde_json::from_str(text).map_err(|error| JsonError::Form { hint: hint(text, &error), error })?;
    json.read().map_err(JsonError::Field)
}

/// Returns a hint if the faulty line has a recognizable mistake.
fn hint(text: &str, error: &serde_json::Error) -> String {
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let comment = ["//", "#", "/*"].iter().any(|begin| line.trim_start().starts_with(begin));
    let hint = if comment { Some("JSON has no comments: leave the line out") } else { ringfence_input::pasted(line) };
    hint.map(|hint| format!("; {hint}")).unwrap_or_default()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TxnJson {
    #[serde(default, rename = "if")]
    compare: Vec<CompareJson>,
    #[serde(default)]
    then: Vec<OpJson>,
    #[serde(default, rename = "else")]
    otherwise: Vec<OpJson>,
}

impl TxnJson {
    fn read(self) -> Result<Txn, String> {
        let at = |list: &'static str, index: usize| move |what: String| format!("{list}[{index}]: {what}");
        let mut txn = Txn::new();
        for (index, compare) in self.compare.into_iter().enumerate() {
            txn = txn.when(compare.read().map_err(at("if", index))?);
        }
        for (index, op) in self.then.into_iter().enumerate() {
            txn = txn.then(op.read().map_err(at("then", index))?);
        }
        for (index, op) in self.otherwise.into_iter().enumerate() {
            txn = txn.otherwise(op.read().map_err(at("else", index))?);
        }
        Ok(txn)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CompareJson {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    prefix_base64: Option<String>,
    lock: Option<String>,
    #[serde(default, rename = "is")]
    relation: Relation,
    value: Option<String>,
    value_base64: Option<String>,
    version: Option<Number>,
    create: Option<Number>,
    #[serde(rename = "mod")]
    modified: Option<Number>,
    session: Option<Session>,
    holds: Option<Number>,
}

/// A JSON number, or a string of digits.
#[derive(Clone, Copy, Default)]
struct Number(u64);

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Digits;
        impl Visitor<'_> for Digits {
            type Value = u64;

            fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
                to.write_str("a whole number from 0 to 18446744073709551615")
            }

            fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
                Ok(number)
            }

            fn visit_f64<E: Error>(self, number: f64) -> Result<u64, E> {
                // Accept 12.0 as 12. Refuse floats from 2^53 on, because they may already have been
                // rounded.
                let exact = number.fract() == 0.0 && (0.0..9_007_199_254_740_992.0).contains(&number);
                if exact { Ok(number as u64) } else { Err(E::custom(format!("`{number}` is not a whole number"))) }
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
                parse_number(text.trim().as_bytes()).map_err(E::custom)
            }
        }
        from.deserialize_any(Digits).map(Self)
    }
}

/// A session id, either as the text that the CLI prints or as a number. 0 means no session.
#[derive(Clone, Copy)]
struct Session(u64);

impl<'de> Deserialize<'de> for Session {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Id;
        impl Visitor<'_> for Id {
            type Value = u64;

            fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
                to.write_str("a session's id")
            }

            fn visit_u64<E: Error>(self, id: u64) -> Result<u64, E> {
                Ok(id)
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
                values::session_id_or_none(text).map_err(E::custom)
            }
        }
        from.deserialize_any(Id).map(Self)
    }
}

impl CompareJson {
    fn read(self) -> Result<Compare, String> {
        let relation = self.relation;
        if let (Some(lock), Some(token)) = (&self.lock, self.holds) {
            let keys = [&self.key, &self.key_base64, &self.prefix, &self.prefix_base64];
            let alone = keys.iter().all(|key| key.is_none()) && self.targets() == 1;
            if !alone || relation != Relation::Equal {
                return Err("`lock` and `holds` take no other fields, and compare only with =".to_owned());
            }
            return Ok(Compare::holds(lock, token.0));
        }
        if self.lock.is_some() || self.holds.is_some() {
            return Err("`lock` and `holds` go together".to_owned());
        }
        if self.targets() != 1 {
            return Err("give one of value, version, create, mod, session".to_owned());
        }
        let prefix = bytes("prefix", self.prefix.clone(), self.prefix_base64.clone())?;
        let key = match (bytes("key", self.key.clone(), self.key_base64.clone())?, &prefix) {
            (Some(key), None) => key,
            (None, Some(prefix)) => prefix.clone(),
            (None, None) => return Err("`key` is missing".to_owned()),
            (Some(_), Some(_)) => return Err("give one of key and prefix".to_owned()),
        };
        let compare = self.of(key, relation)?;
        Ok(if prefix.is_some() { compare.each_with_prefix() } else { compare })
    }

    fn of(self, key: Vec<u8>, relation: Relation) -> Result<Compare, String> {
        if let Some(version) = self.version {
            return Ok(number(Compare::version(key), relation, version.0));
        }
        if let Some(revision) = self.create {
            return Ok(number(Compare::create_revision(key), relation, revision.0));
        }
        if let Some(revision) = self.modified {
            return Ok(number(Compare::mod_revision(key), relation, revision.0));
        }
        if let Some(session) = self.session {
            return Ok(number(Compare::session(key), relation, session.0));
        }
        Ok(value(&key, relation, &required("value", self.value, self.value_base64)?))
    }

    fn targets(&self) -> usize {
        let numbers = [self.version, self.create, self.modified, self.holds];
        let texts = [&self.value, &self.value_base64];
        let texts = texts.iter().filter(|text| text.is_some()).count();
        numbers.iter().flatten().count() + texts + usize::from(self.session.is_some())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum OpJson {
    Put(PutJson),
    Get(KeyJson),
    List(ListJson),
    Delete(DeleteJson),
    Txn(TxnJson),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutJson {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    session: Option<Session>,
    #[serde(default)]
    sequential: bool,
    #[serde(default)]
    prev: bool,
    #[serde(default)]
    keep_value: bool,
    #[serde(default)]
    keep_session: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyJson {
    key: Option<String>,
    key_base64: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListJson {
    prefix: Option<String>,
    prefix_base64: Option<String>,
    #[serde(default)]
    keys_only: bool,
    #[serde(default)]
    count: bool,
    #[serde(default)]
    limit: Number,
    sort: Option<String>,
    #[serde(default)]
    reverse: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeleteJson {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    prefix_base64: Option<String>,
    #[serde(default)]
    prev: bool,
}

impl OpJson {
    fn read(self) -> Result<Op, String> {
        match self {
            Self::Put(put) => put.read(),
            Self::Get(get) => Ok(Op::get(required("key", get.key, get.key_base64)?)),
            Self::List(list) => {
                let options = GetOptions::prefix(required("prefix", list.prefix, list.prefix_base64)?)
                    .with_flag(list.keys_only, GetOptions::keys_only)
                    .with_flag(list.count, GetOptions::count_only)
                    .with_flag(list.reverse, GetOptions::descending)
                    .with_option(list.sort.as_deref().map(values::sort).transpose()?, GetOptions::sort_by);
                let limit =
                    u32::try_from(list.limit.0).map_err(|_| format!("the limit {} is too large", list.limit.0))?;
                Ok(Op::get_with(options.limit(limit)))
            }
            Self::Delete(delete) => delete.read(),
            Self::Txn(txn) => Ok(Op::txn(txn.read()?)),
        }
    }
}

impl PutJson {
    fn read(self) -> Result<Op, String> {
        let session = self.session.map(|Session(id)| id);
        if session == Some(0) {
            return Err("0 is not a session id; leave `session` out for none".to_owned());
        }
        let options = PutOptions::new()
            .with_option(session, PutOptions::bind_id)
            .with_flag(self.sequential, PutOptions::sequential)
            .with_flag(self.prev, PutOptions::prev)
            .with_flag(self.keep_session, PutOptions::keep_session);
        let key = required("key", self.key, self.key_base64)?;
        let value = bytes("value", self.value, self.value_base64)?;
        match (self.keep_value, value) {
            (true, None) => Ok(Op::put_with(key, "", options.keep_value())),
            (true, Some(_)) => Err("`keep_value` and `value` can't be combined".to_owned()),
            (false, value) => Ok(Op::put_with(key, value.ok_or("`value` is missing")?, options)),
        }
    }
}

impl DeleteJson {
    fn read(self) -> Result<Op, String> {
        let options =
            match (bytes("key", self.key, self.key_base64)?, bytes("prefix", self.prefix, self.prefix_base64)?) {
                (Some(key), None) => DeleteOptions::key(key),
                (None, Some(prefix)) => DeleteOptions::prefix(prefix),
                _ => return Err("give one of key and prefix".to_owned()),
            };
        Ok(Op::delete_with(if self.prev { options.prev() } else { options }))
    }
}

fn required(name: &str, text: Option<String>, base64: Option<String>) -> Result<Vec<u8>, String> {
    bytes(name, text, base64)?.ok_or_else(|| format!("`{name}` is missing"))
}

fn bytes(name: &str, text: Option<String>, base64: Option<String>) -> Result<Option<Vec<u8>>, String> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(format!("give one of {name} and {name}_base64")),
        (Some(text), None) => Ok(Some(text.into_bytes())),
        (None, Some(coded)) => {
            decode(coded.as_bytes()).map(Some).map_err(|error| format!("{name}_base64 is not base64: {error}"))
        }
        (None, None) => Ok(None),
    }
}

/// Decodes base64 leniently: it accepts line breaks, the URL-safe alphabet and missing padding.
pub fn decode(coded: &[u8]) -> Result<Vec<u8>, DecodeError> {
    const PADDED_OR_NOT: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let letters = coded.iter().filter(|byte| !byte.is_ascii_whitespace());
    let usual = letters.map(|byte| match byte {
        b'-' => b'+',
        b'_' => b'/',
        other => *other,
    });
    GeneralPurpose::new(&alphabet::STANDARD, PADDED_OR_NOT).decode(usual.collect::<Vec<u8>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manuals_example_is_read() {
        let read = txn(r#"{
            "if": [{"key": "k", "version": 0}, {"key": "k", "value": "v", "is": "!="},
                     {"lock": "l", "holds": 12}],
            "then": [{"put": {"key": "k", "value": "v", "session": "1f",
                              "sequential": true, "prev": true}},
                     {"delete": {"prefix": "jobs/", "prev": true}}],
            "else": [{"get": {"key_base64": "/w=="}}, {"list": {"prefix": "jobs/", "keys_only": true, "limit": 5}}]
        }"#);
        let wanted = Txn::new()
            .when(Compare::version("k").equals(0))
            .when(Compare::value("k").differs("v"))
            .when(Compare::holds("l", 12))
            .then(Op::put_with("k", "v", PutOptions::new().bind_id(0x1f).sequential().prev()))
            .then(Op::delete_with(DeleteOptions::prefix("jobs/").prev()))
            .otherwise(Op::get([0xff]))
            .otherwise(Op::get_with(GetOptions::prefix("jobs/").keys_only().limit(5)));
        assert_eq!(read.expect("is a transaction"), wanted);
    }

    #[test]
    fn transactions_can_be_nested() {
        let read = txn(r#"{"then": [{"txn": {
            "if": [{"prefix": "jobs/", "version": 0}],
            "then": [{"put": {"key": "idle", "keep_value": true}}, {"list": {"prefix": "", "sort": "mod", "reverse": true}}]
        }}]}"#);
        let listed = GetOptions::prefix("").sort_by(ringfence_client::SortBy::ModRevision).descending();
        let inner = Txn::new()
            .when(Compare::version("jobs/").equals(0).each_with_prefix())
            .then(Op::put_with("idle", "", PutOptions::new().keep_value()))
            .then(Op::get_with(listed));
        assert_eq!(read.expect("is a transaction"), Txn::new().then(Op::txn(inner)));
        let wrong = txn(r#"{"then": [{"get": {"key": "k"}}, {"txn": {"else": [{"put": {"key": "k"}}]}}]}"#);
        assert_eq!(wrong.expect_err("no value").to_string(), "then[1]: else[0]: `value` is missing");
    }

    #[test]
    fn an_empty_object_is_an_empty_transaction() {
        assert_eq!(txn("{}").expect("is a transaction"), Txn::new());
    }

    #[test]
    fn numbers_and_bytes_are_taken_as_programs_write_them() {
        let plain = txn(
            r#"{"if":[{"lock":"l","holds":12},{"key":"k","session":"1f"}],"then":[{"get":{"key_base64":"+/8="}}]}"#,
        );
        let wanted = plain.expect("is a transaction");
        for (holds, session, bytes) in [
            (r#""12""#, r#""000000000000001f""#, "-_8"),
            ("12.0", "31", "+/8"),
            (r#"" 12 ""#, r#""0x1F""#, r"+/\n8=\n"),
        ] {
            let odd = format!(
                r#"{{"if":[{{"lock":"l","holds":{holds}}},{{"key":"k","session":{session}}}],"then":[{{"get":{{"key_base64":"{bytes}"}}}}]}}"#
            );
            assert_eq!(txn(&odd).expect(&odd), wanted, "{odd}");
        }
        let wrong = |text: &str| txn(text).expect_err(text).to_string();
        assert!(wrong(r#"{"if":[{"key":"k","version":"1,000"}]}"#).contains("`1,000` is not a number"));
        assert!(wrong(r#"{"if":[{"key":"k","version":1.5}]}"#).contains("`1.5` is not a whole number"));
        assert!(
            wrong(r#"{"then":[{"put":{"key":"k","value":"v","session":0}}]}"#)
                .starts_with("then[0]: 0 is not a session id")
        );
    }

    #[test]
    fn invalid_json_gets_a_hint_about_the_cause() {
        let wrong = |text: &str| txn(text).expect_err(text).to_string();
        assert!(wrong(" \n").starts_with("the transaction is empty"));
        assert!(wrong("```json\n{}\n```").contains("fence"));
        assert!(wrong("// mine\n{}").contains("no comments"));
        assert!(wrong("{\n“if”: []}").contains("typographic quotes"));
    }

    #[test]
    fn wrong_fields_are_named_with_their_place() {
        let cases = [
            (r#"{"if":[{"version":0}]}"#, "if[0]: `key` is missing"),
            (r#"{"if":[{"key":"k"}]}"#, "if[0]: give one of value, version, create, mod, session"),
            (
                r#"{"if":[{"key":"k","version":0,"create":1}]}"#,
                "if[0]: give one of value, version, create, mod, session",
            ),
            (r#"{"if":[{"key":"k","holds":1}]}"#, "if[0]: `lock` and `holds` go together"),
            (
                r#"{"if":[{"lock":"k","holds":1,"is":">"}]}"#,
                "if[0]: `lock` and `holds` take no other fields, and compare only with =",
            ),
            (r#"{"if":[{"key":"k","key_base64":"aw==","version":0}]}"#, "if[0]: give one of key and key_base64"),
            (r#"{"then":[{"get":{"key":"k"}},{"put":{"key":"k"}}]}"#, "then[1]: `value` is missing"),
            (r#"{"else":[{"delete":{}}]}"#, "else[0]: give one of key and prefix"),
        ];
        for (text, wanted) in cases {
            assert_eq!(txn(text).expect_err(text).to_string(), wanted, "{text}");
        }
        for form in [
            r#"{"unless":[]}"#,
            "[",
            r#"{"then":[{"drop":{"key":"k"}}]}"#,
            r#"{"if":[{"key":"k","is":"~","version":1}]}"#,
        ] {
            assert!(matches!(txn(form), Err(JsonError::Form { .. })), "{form}");
        }
        assert!(
            txn(r#"{"then":[{"get":{"key_base64":"?"}}]}"#).expect_err("no base64").to_string().contains("not base64")
        );
    }
}
