//! The TOML file that defines a saga.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use ringfence_input::{typed, values};
use ringfence_patterns::Error;
use serde::Deserialize;

use super::target::Target;

/// The time for one attempt, unless the step has `within`.
const WITHIN: Duration = Duration::from_secs(60);
/// No HTTP request should stay open longer; a higher value is probably a wrong unit.
const WITHIN_MAX: Duration = Duration::from_secs(24 * 3600);
/// Headers that only the worker may set, besides those that begin with `Ringfence-`.
const RESERVED: [&str; 4] = ["content-length", "idempotency-key", "traceparent", "transfer-encoding"];

/// A checked definition of a saga whose steps are HTTP calls.
#[derive(Debug, Clone, PartialEq)]
pub struct Definition {
    name: String,
    version: u32,
    pub(super) room: Option<usize>,
    pub(super) steps: Vec<HttpStep>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct HttpStep {
    pub name: String,
    pub run: Arc<Call>,
    pub undo: Option<Arc<Call>>,
}

/// The request of a step, or of its undo.
#[derive(Debug, PartialEq)]
pub(super) struct Call {
    pub target: Target,
    pub headers: HeaderMap,
    pub within: Duration,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    name: String,
    version: u32,
    room: Option<usize>,
    step: Vec<FileStep>,
}

/// Unknown fields are refused: a mistyped `undo` would otherwise leave effects behind.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a step with `name` and `run`")]
struct FileStep {
    name: String,
    run: String,
    undo: Option<String>,
    within: Option<toml::Value>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Definition {
    /// Reads a definition. `variable` looks up each `${NAME}` in targets and header values.
    ///
    /// # Errors
    /// [`Error::Invalid`], which names the line or the step.
    pub fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let invalid = |message| Error::Invalid { message };
        let file: File = toml::from_str(text).map_err(|error| invalid(syntax_error(text, &error)))?;
        let steps = file
            .step
            .iter()
            .map(|step| step.check(&variable).map_err(|why| invalid(format!("step `{}`, {why}", step.name))));
        let steps = steps.collect::<Result<_, _>>()?;
        let definition = Self { name: file.name.trim().to_owned(), version: file.version, room: file.room, steps };
        definition.saga().check()?;
        Ok(definition)
    }

    /// The saga's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The version of the definition.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The names of the steps, in order.
    pub fn step_names(&self) -> Vec<&str> {
        self.steps.iter().map(|step| step.name.as_str()).collect()
    }
}

fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let index = before.matches('\n').count();
    let pasted = text.lines().nth(index).and_then(ringfence_input::pasted);
    let hint = pasted.map(|hint| format!("; {hint}")).unwrap_or_default();
    format!("line {}: {}{hint}", index + 1, error.message().trim())
}

impl FileStep {
    fn check(&self, variable: Variables<'_>) -> Result<HttpStep, String> {
        let within = self.within.as_ref().map_or(Ok(WITHIN), within).map_err(|why| format!("`within`: {why}"))?;
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| header(name, value, variable).map_err(|why| format!("header `{name}`: {why}")));
        let headers = headers.collect::<Result<HeaderMap, _>>()?;
        let call = |field: &str, text: &str| match expand(text, variable).and_then(|text| Target::parse(&text)) {
            Ok(target) => Ok(Arc::new(Call { target, headers: headers.clone(), within })),
            Err(why) => Err(format!("`{field}`: {why}")),
        };
        let undo = self.undo.as_deref().map(|text| call("undo", text)).transpose()?;
        Ok(HttpStep { name: self.name.trim().to_owned(), run: call("run", &self.run)?, undo })
    }
}

fn within(value: &toml::Value) -> Result<Duration, String> {
    let within = values::positive_duration(&value.as_str().map_or_else(|| value.to_string(), str::to_owned))?;
    if within > WITHIN_MAX { Err("the limit is one day".to_owned()) } else { Ok(within) }
}

fn expand(text: &str, variable: Variables<'_>) -> Result<String, String> {
    // Environment files leave quotes and line ends around values.
    let bare = |name: &str| variable(name).map(|value| values::bare(&value).to_owned());
    typed::value(text, bare).map_err(|why| format!("it {why}"))
}

fn header(name: &str, value: &str, variable: Variables<'_>) -> Result<(HeaderName, HeaderValue), String> {
    let name = HeaderName::try_from(name.trim()).map_err(|_| "a header's name has only letters, digits and dashes")?;
    if RESERVED.contains(&name.as_str()) || name.as_str().starts_with("ringfence-") {
        return Err("the worker sets it".to_owned());
    }
    let mut value = HeaderValue::try_from(expand(value, variable)?).map_err(|_| "it contains a control character")?;
    value.set_sensitive(true);
    Ok((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(step: &str) -> Result<Definition, Error> {
        let text = format!("name = 'shop/order'\nversion = 1\nstep = [{{ name = 'pay', {step} }}]");
        Definition::parse(&text, |name| (name == "KEY").then(|| "secret\r".to_owned()))
    }

    #[test]
    fn spellings_of_one_step_give_one_definition() {
        let clean = parse("run = 'https://bank/pay', within = '30s', headers = { x-key = 'secret' }").unwrap();
        assert_eq!(parse("run = ' HTTPS://bank/pay ', within = 30, headers = { X-Key = '${KEY}' }").unwrap(), clean);
    }

    #[test]
    fn targets_are_shown_without_their_query() {
        for target in ["http://[::1]:81/pay", "shop/bank:/pay"] {
            let definition = parse(&format!("run = '{target}?key=${{KEY}}'")).unwrap();
            assert_eq!(definition.steps[0].run.target.to_string(), target);
        }
    }

    #[test]
    fn refusals_name_the_cause() {
        for (step, cause) in [
            ("run = 'a:/b', udno = 'a:/c'", "line 3: unknown field `udno`"),
            ("undo = 'a:/b'", "missing field `run`"),
            ("run = “a:/b”", "quotes"),
            ("run = 'localhost:80/pay'", "step `pay`, `run`: write a URL"),
            ("run = 'http:/bank/pay'", "write a URL"),
            ("run = 'ftp://bank/pay'", "write a URL"),
            ("run = 'http://bank:99999/pay'", "port"),
            ("run = 'http://me:secret@bank/pay'", "Authorization"),
            ("run = 'a~b:/pay'", "~"),
            ("run = 'a:/b', undo = 'a: /b'", "`undo`"),
            ("run = 'http://${BANK}/pay'", "BANK, which is not set"),
            ("run = 'a:/b', within = '0s'", "`within`"),
            ("run = 'a:/b', within = '2days'", "one day"),
            ("run = 'a:/b', headers = { Idempotency-Key = 'x' }", "the worker sets it"),
            ("run = 'a:/b' }, { name = 'pay', run = 'a:/c'", "pay"),
        ] {
            let message = parse(step).expect_err(step).to_string();
            assert!(message.contains(cause) && !message.contains("secret"), "{step}: {message}");
        }
    }
}
