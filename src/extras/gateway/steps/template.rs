//! Templates: text and JSON that contain fields such as `{input.customer.id}`, which are filled in
//! from a run.
//!
//! A template is parsed once, when the saga's file is read. Values are inserted afterwards, and
//! escaped to suit their position. So a value is never interpreted as a field, a variable, or URL
//! or JSON syntax.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ringfence_input::values;
use serde_json::Value;
use serde_json::value::RawValue;

/// A run's data. It is kept as JSON text, which preserves long numbers and the order of fields.
pub type Data = Box<RawValue>;

/// The characters to percent-encode: all but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const FIELDS: &str = "fields are {input.NAME}, {results.STEP.NAME}, {run.id}, {run.key}, and in an undo {result.NAME}; \
                      write {{ and }} for plain braces";

pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The names that a template may use.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub variable: Variables<'a>,
    pub earlier: &'a [&'a str],
    /// The step's name, if the template is for its undo.
    pub undone: Option<&'a str>,
}

/// The values that fill a template's fields in one attempt.
pub(super) struct Values<'a> {
    pub id: &'a str,
    pub key: &'a str,
    /// The run's data: `{"input": …, "results": {…}}`.
    pub data: &'a RawValue,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Field {
    Id,
    Key,
    /// The names and indexes that lead to a value in the run's data.
    Path(Vec<String>),
    /// A path that may lead to nothing, and the default as JSON.
    Optional(Vec<String>, Option<String>),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Piece {
    Literal(String),
    Field(Field),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Text(pub Vec<Piece>);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Json {
    Literal(String),
    Text(Text),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Field {
    fn parse(written: &str, scope: Scope<'_>) -> Result<Self, String> {
        let Some((name, default)) = written.split_once('?') else { return Self::required(written, scope) };
        // Many languages write `a ?? b`.
        let default = match default.strip_prefix('?').unwrap_or(default).trim() {
            "" => None,
            text if text.contains('{') => return Err(format!("the default of {{{name}}} can't contain braces")),
            json if serde_json::from_str::<&RawValue>(json).is_ok() => Some(json.to_owned()),
            text if text.starts_with('.') => return Err(format!("{{{written}}}: write one ? after the last name")),
            text => Some(quoted(values::bare(text))),
        };
        Ok(match Self::required(name.trim(), scope)? {
            Self::Path(path) => Self::Optional(path, default),
            always_there => always_there,
        })
    }

    fn required(written: &str, scope: Scope<'_>) -> Result<Self, String> {
        let (root, rest) = written.split_once('.').unwrap_or((written, ""));
        let (start, rest) = match (root, rest, scope.undone) {
            _ if written.ends_with('.') || written.contains("..") => {
                return Err(format!("{{{written}}} has an empty name"));
            }
            _ if written.contains('[') => return Err(format!("{{{written}}}: write an index like {{input.items.0}}")),
            ("run", "id", _) => return Ok(Self::Id),
            ("run", "key", _) => return Ok(Self::Key),
            ("input", ..) | ("results", "", _) => (vec![root], rest),
            ("result", _, Some(step)) => (vec!["results", step], rest),
            ("result", _, None) => return Err("only an undo has {result}; write {results.STEP}".to_owned()),
            ("results", ..) => {
                // A step's name may contain dots, so take the longest name that matches.
                let after = |step: &str| rest.strip_prefix(step).filter(|it| it.is_empty() || it.starts_with('.'));
                let steps = scope.earlier.iter().copied().chain(scope.undone);
                let found = steps.filter_map(|step| Some((step, after(step)?))).max_by_key(|(step, _)| step.len());
                let (step, rest) = found.ok_or_else(|| match scope.earlier {
                    [] => format!("{{{written}}} names no earlier step, and this is the first"),
                    earlier => format!("{{{written}}} names no earlier step; those are: {}", earlier.join(", ")),
                })?;
                (vec![root, step], rest)
            }
            _ => return Err(format!("it has braces around something that is not a field; {FIELDS}")),
        };
        let path = start.into_iter().chain(rest.split('.').filter(|name| !name.is_empty()));
        Ok(Self::Path(path.map(str::to_owned).collect()))
    }

    /// The value as JSON, or `None` if the field is left out.
    fn json(&self, values: &Values<'_>) -> Result<Option<String>, String> {
        let at = |path: &[String]| find(values.data, path).map(|value| value.get().to_owned());
        match self {
            Self::Id => Ok(Some(quoted(values.id))),
            Self::Key => Ok(Some(quoted(values.key))),
            Self::Path(path) => at(path).map(Some).ok_or_else(|| format!("the run has no {self}")),
            Self::Optional(path, default) => {
                // The question mark may be a part of the name, as in Ruby's `paid?`.
                let mut marked = path.clone();
                marked.last_mut().into_iter().for_each(|name| name.push('?'));
                Ok(at(&marked).or_else(|| at(path).filter(|json| json != "null")).or_else(|| default.clone()))
            }
        }
    }

    fn text(&self, values: &Values<'_>) -> Result<Option<String>, String> {
        let text = self.json(values)?.as_deref().map(plain).transpose();
        text.map_err(|kind| format!("{self} is {kind}, which can't be inserted into a text or URL"))
    }

    fn is_result_of(&self, step: &str) -> bool {
        matches!(self, Self::Path(path) if path.iter().take(2).eq(["results", step]))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id => out.write_str("{run.id}"),
            Self::Key => out.write_str("{run.key}"),
            Self::Path(path) => write!(out, "{{{}}}", path.join(".")),
            Self::Optional(path, _) => write!(out, "{{{}?}}", path.join(".")),
        }
    }
}

pub(super) fn find<'a>(data: &'a RawValue, path: &[impl AsRef<str>]) -> Option<&'a RawValue> {
    path.iter().try_fold(data, |value, name| match value.get().as_bytes().first()? {
        b'{' => serde_json::from_str::<BTreeMap<String, &RawValue>>(value.get()).ok()?.remove(name.as_ref()),
        b'[' => {
            serde_json::from_str::<Vec<&RawValue>>(value.get()).ok()?.get(name.as_ref().parse::<usize>().ok()?).copied()
        }
        _ => None,
    })
}

/// Converts a JSON string, number or boolean to text. For any other value, the error names its
/// type.
fn plain(json: &str) -> Result<String, &'static str> {
    match json.as_bytes().first() {
        Some(b'"') => serde_json::from_str(json).map_err(|_| "not valid Unicode"),
        Some(b'{') => Err("an object"),
        Some(b'[') => Err("a list"),
        Some(b'n') => Err("null"),
        _ => Ok(json.to_owned()),
    }
}

fn joined(parts: impl Iterator<Item = Result<Option<String>, String>>, separator: &str) -> Result<String, String> {
    Ok(parts.filter_map(Result::transpose).collect::<Result<Vec<_>, _>>()?.join(separator))
}

pub(super) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

pub(super) fn url_encoded(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

impl Text {
    /// Finds the fields, and replaces each `${NAME}` with the variable's value.
    pub(super) fn parse(mut text: &str, scope: Scope<'_>) -> Result<Self, String> {
        let (mut pieces, mut literal) = (Vec::new(), String::new());
        while let Some(at) = text.find(['{', '}']) {
            let (before, rest) = text.split_at(at);
            literal.push_str(before);
            if let Some(after) = rest.strip_prefix("{{").or(rest.strip_prefix("}}")) {
                literal.push_str(&rest[..1]);
                text = after;
                continue;
            }
            let closed = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
            let (name, after) = closed.ok_or_else(|| format!("it has an unmatched brace; {FIELDS}"))?;
            text = after;
            if before.ends_with('$') {
                literal.pop();
                literal.push_str(&variable(name, scope)?);
            } else {
                pieces.extend((!literal.is_empty()).then(|| Piece::Literal(std::mem::take(&mut literal))));
                pieces.push(Piece::Field(Field::parse(name.trim(), scope)?));
            }
        }
        literal.push_str(text);
        pieces.extend((!literal.is_empty()).then_some(Piece::Literal(literal)));
        Ok(Self(pieces))
    }

    /// Like [`Text::parse`], but refuses `{{input.id}}`, which is how other template languages
    /// write a field.
    pub(super) fn checked(text: &str, scope: Scope<'_>) -> Result<Self, String> {
        let doubled = text.split("{{").skip(1).filter_map(|rest| rest.split_once("}}"));
        match doubled.map(|(name, _)| name.trim()).find(|name| Field::parse(name, scope).is_ok()) {
            Some(name) => Err(format!("write the field with single braces: {{{name}}}")),
            None => Self::parse(text, scope),
        }
    }

    /// Joins the pieces, with the text that `field` gives for each field.
    pub(super) fn join<E>(&self, field: impl Fn(&Field) -> Result<String, E>) -> Result<String, E> {
        let text = |piece: &Piece| match piece {
            Piece::Literal(literal) => Ok(literal.clone()),
            Piece::Field(it) => field(it),
        };
        self.0.iter().map(text).collect()
    }

    /// Renders a path and query, without the parameters whose value is left out.
    pub(super) fn as_url(&self, values: &Values<'_>) -> Result<String, String> {
        // A blank marks each field that is left out. Neither a URL nor an encoded value has one.
        let url = self
            .join(|field| field.text(values).map(|text| text.as_deref().map_or_else(|| " ".to_owned(), url_encoded)))?;
        let Some((path, query)) = url.split_once('?') else { return Ok(url.replace(' ', "")) };
        let kept: Vec<_> =
            query.split('&').filter(|pair| pair.split_once('=').map_or(*pair, |it| it.1) != " ").collect();
        Ok(if kept.is_empty() { path.to_owned() } else { format!("{path}?{}", kept.join("&")) }.replace(' ', ""))
    }

    pub(super) fn needs_result_of(&self, step: &str) -> bool {
        self.0.iter().any(|piece| matches!(piece, Piece::Field(field) if field.is_result_of(step)))
    }
}

fn variable(name: &str, scope: Scope<'_>) -> Result<String, String> {
    if Field::parse(name, scope).is_ok() {
        return Err(format!("write the field {{{name}}} without a $; ${{NAME}} is an environment variable"));
    }
    // Strip the quotes and newlines that environment files leave around values.
    let value = (scope.variable)(name).map(|value| values::bare(&value).to_owned());
    value.filter(|value| !value.is_empty()).ok_or_else(|| format!("it uses the variable {name}, which is not set"))
}

impl Json {
    pub(super) fn parse(value: &toml::Value, scope: Scope<'_>) -> Result<Self, String> {
        Ok(match value {
            toml::Value::String(text) => Self::Text(Text::checked(text, scope)?),
            toml::Value::Float(number) if !number.is_finite() => return Err(format!("JSON has no number {number}")),
            toml::Value::Datetime(time) => Self::Literal(quoted(&time.to_string())),
            toml::Value::Array(items) => {
                Self::List(items.iter().map(|item| Self::parse(item, scope)).collect::<Result<_, _>>()?)
            }
            toml::Value::Table(table) => {
                let entries = table.iter().map(|(name, value)| Ok((name.clone(), Self::parse(value, scope)?)));
                Self::Object(entries.collect::<Result<_, String>>()?)
            }
            number_or_boolean => Self::Literal(number_or_boolean.to_string()),
        })
    }

    /// Renders the template as JSON. A string that consists of a single field becomes that field's
    /// value, and keeps its JSON type.
    pub(super) fn as_json(&self, values: &Values<'_>) -> Result<String, String> {
        Ok(self.render(values)?.unwrap_or_else(|| "null".to_owned()))
    }

    /// Returns `None` for a single field that is left out.
    fn render(&self, values: &Values<'_>) -> Result<Option<String>, String> {
        Ok(Some(match self {
            Self::Literal(json) => json.clone(),
            Self::Text(text) => match &text.0[..] {
                [Piece::Field(field)] => return field.json(values),
                _ => quoted(&text.join(|field| field.text(values).map(Option::unwrap_or_default))?),
            },
            Self::List(items) => format!("[{}]", joined(items.iter().map(|item| item.render(values)), ",")?),
            Self::Object(entries) => {
                let entry = |(name, value): &(String, Self)| {
                    Ok(value.render(values)?.map(|json| format!("{}:{json}", quoted(name))))
                };
                format!("{{{}}}", joined(entries.iter().map(entry), ",")?)
            }
        }))
    }

    /// The entries, if this is a table of plain values.
    pub(super) fn form(&self) -> Option<&[(String, Self)]> {
        let Self::Object(entries) = self else { return None };
        entries.iter().all(|(_, value)| matches!(value, Self::Literal(_) | Self::Text(_))).then_some(entries)
    }

    pub(super) fn as_form(&self, values: &Values<'_>) -> Result<String, String> {
        let entry = |(name, value): &(String, Self)| {
            let Some(json) = value.render(values)? else { return Ok(None) };
            let text = plain(&json).map_err(|kind| format!("`{name}` of the form is {kind}"))?;
            Ok(Some(format!("{}={}", url_encoded(name), url_encoded(&text))))
        };
        joined(self.form().unwrap_or_default().iter().map(entry), "&")
    }

    pub(super) fn needs_result_of(&self, step: &str) -> bool {
        match self {
            Self::Literal(_) => false,
            Self::Text(text) => text.needs_result_of(step),
            Self::List(items) => items.iter().any(|item| item.needs_result_of(step)),
            Self::Object(entries) => entries.iter().any(|(_, value)| value.needs_result_of(step)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA: &str = r#"{"input":{"name":"a\"/b?c={run.id}&${KEY}","items":[{"n":12345678901234567890123}]},
        "results":{"v1.pay":{"id":1.10},"v1":null}}"#;

    fn body(toml: &str) -> Result<(String, String), String> {
        let scope = Scope { variable: &|_| Some("{k}".to_owned()), earlier: &["v1"], undone: Some("v1.pay") };
        let json = Json::parse(&toml::Value::Table(toml.parse().unwrap()), scope)?;
        let values = Values { id: "7", key: "k", data: serde_json::from_str(DATA).unwrap() };
        Ok((json.as_json(&values)?, json.as_form(&values).unwrap_or_default()))
    }

    #[test]
    fn values_keep_their_type_and_are_never_reinterpreted() {
        let (json, form) = body("a = '{input.name}'\nb = '{{${KEY}}} {run.id}-{ result.id }'\nc = 2").unwrap();
        assert_eq!(json, r#"{"a":"a\"/b?c={run.id}&${KEY}","b":"{{k}} 7-1.10","c":2}"#);
        assert_eq!(form, "a=a%22%2Fb%3Fc%3D%7Brun.id%7D%26%24%7BKEY%7D&b=%7B%7Bk%7D%7D%207-1.10&c=2");
        let (json, _) = body("a = ['{input.items.0}', '{results.v1}', '{results.v1.pay.id}']").unwrap();
        assert_eq!(json, r#"{"a":[{"n":12345678901234567890123},null,1.10]}"#);
    }

    #[test]
    fn an_optional_field_is_left_out_or_gets_its_default() {
        let (json, form) =
            body("a = '{input.x.y?}'\nb = '{result.id?}'\nc = '{input.x?0}'\nd = '<{input.x?}>'").unwrap();
        assert_eq!([json, form], [r#"{"b":1.10,"c":0,"d":"<>"}"#, "b=1.10&c=0&d=%3C%3E"]);
        let (json, _) =
            body(r#"a = ['{input.x?}', '{results.v1 ?? none}', '{input.x?"0"}', '{input.x?null}']"#).unwrap();
        assert_eq!(json, r#"{"a":["none","0",null]}"#);
        assert!(body("a = '{input.x?.y}'").unwrap_err().contains("after the last name"));
        assert!(body("a = '{input.x?${KEY}}'").unwrap_err().contains("braces"));
    }

    #[test]
    fn a_missing_or_unfit_value_is_named() {
        assert_eq!(body("a = '{input.items.1}'").unwrap_err(), "the run has no {input.items.1}");
        assert!(body("a = 'all {input.items}'").unwrap_err().contains("{input.items} is a list"));
    }
}
