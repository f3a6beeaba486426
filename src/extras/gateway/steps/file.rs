//! Parses the TOML file that defines a saga. Each error names a line.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method};
use ringfence_patterns::{Error, OnTimeout, check_name};
use serde::Deserialize;
use toml::{Spanned, Value};

use super::definition::{Action, Call, Definition, Format, NamedStep};
use super::fields;
use super::secrets::Secrets;
use super::target::Target;
use super::template::{Json, Piece, Scope, Text, Variables};

/// The default timeout for one attempt, if the step has no `within`.
const WITHIN: Duration = Duration::from_secs(60);
/// No format is the default, because the formats read the same answer differently.
const FORMAT_MISSING: &str = "missing field `format`: begin a new file with `format = 2`; a file that has run without \
                              the field needs `format = 1`";

type Field<T = Value> = Option<Spanned<T>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    format: Field,
    name: Spanned<String>,
    version: u32,
    room: Field,
    keep: Field<u64>,
    keep_for: Field,
    keep_bytes: Field,
    step: Spanned<Vec<FileStep>>,
}

/// A step as it is written in the file. Unknown fields are refused, because with a mistyped `undo`,
/// the step would silently never be undone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a step with `name`, and `run` or `wait`")]
struct FileStep {
    name: Spanned<String>,
    run: Field<String>,
    method: Field,
    body: Field,
    refused: Field,
    done: Field,
    keep_result: Field<bool>,
    undo: Field<String>,
    undo_method: Field,
    undo_body: Field,
    undo_done: Field,
    headers: Field<BTreeMap<String, String>>,
    within: Field,
    deadline: Field,
    wait: Field,
    timeout: Field,
    on_timeout: Field,
}

/// A mistake, and its place in the file.
struct Mistake {
    at: Range<usize>,
    why: String,
}

fn mistake<T>(field: &Spanned<T>, why: impl ToString) -> Mistake {
    Mistake { at: field.span(), why: why.to_string() }
}

/// Reads a field if the file has it.
fn read<T, R>(name: &str, field: &Field<T>, parse: impl Fn(&T) -> Result<R, String>) -> Result<Option<R>, Mistake> {
    field.as_ref().map(|it| parse(it.get_ref()).map_err(|why| mistake(it, format!("`{name}`: {why}")))).transpose()
}

fn span<T>(field: &Field<T>) -> Option<Range<usize>> {
    field.as_ref().map(Spanned::span)
}

impl Definition {
    /// Reads a definition. `variable` looks up each `${NAME}` in it.
    ///
    /// # Errors
    /// [`Error::Invalid`], which names the line and the cause.
    pub fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let file = toml::from_str::<File>(text)
            .map_err(|error| Mistake { at: error.span().unwrap_or_default(), why: error.message().trim().to_owned() });
        let used = RefCell::new(BTreeMap::new());
        let variable =
            |name: &str| variable(name).inspect(|value| _ = used.borrow_mut().insert(name.to_owned(), value.clone()));
        let checked = file.and_then(|file| Ok((file.check(&variable)?, file)));
        let describe = |Mistake { at, why }| {
            let index = text.get(..at.start).unwrap_or_default().matches('\n').count();
            let pasted = text.lines().nth(index).and_then(ringfence_input::pasted);
            let hint = pasted.map(|hint| format!("; {hint}")).unwrap_or_default();
            format!("line {}: {why}{hint}", index + 1)
        };
        let (definition, file) = checked.map_err(|mistake| Error::Invalid { message: describe(mistake) })?;
        let steps = file.step.get_ref().iter().filter(|_| definition.format == Format::One);
        let secrets = Secrets::new(&used.borrow(), &definition.origins());
        Ok(Self { warnings: steps.flat_map(FileStep::unfilled_fields).map(describe).collect(), secrets, ..definition })
    }
}

fn has_field(text: &str) -> bool {
    let is_field = |rest: &str| ["input", "result", "run."].iter().any(|root| rest.trim_start().starts_with(root));
    text.match_indices('{').any(|(at, _)| !text[..at].ends_with('$') && is_field(&text[at + 1..]))
}

impl File {
    fn check(&self, variable: Variables<'_>) -> Result<Definition, Mistake> {
        let format = read("format", &self.format, |format| match fields::text(format).as_str() {
            "1" => Ok(Format::One),
            "2" => Ok(Format::Two),
            _ => Err("this version of ringfence reads the formats 1 and 2".to_owned()),
        })?;
        let format = format.ok_or_else(|| Mistake { at: 0..0, why: FORMAT_MISSING.to_owned() })?;
        let name = self.name.get_ref().trim();
        check_name(name).map_err(|why| mistake(&self.name, why))?;
        let mut definition = Definition {
            name: name.to_owned(),
            version: self.version,
            format,
            room: None,
            keep: None,
            keep_for: read("keep_for", &self.keep_for, fields::duration)?,
            keep_bytes: read("keep_bytes", &self.keep_bytes, fields::bytes)?,
            steps: Vec::new(),
            secrets: Secrets::default(),
            warnings: Vec::new(),
        };
        // Validate the saga after adding each step or setting, so that an error can name the line
        // that caused it.
        let check = |definition: &Definition, at: Option<Range<usize>>| {
            definition.saga().check().map_err(|why| Mistake { at: at.unwrap_or_default(), why: why.to_string() })
        };
        let mut without_result = Vec::new();
        for step in self.step.get_ref() {
            let name = step.name.get_ref().trim();
            without_result.extend((!step.keeps_result()).then_some(name));
            let scope = Scope { variable, earlier: &definition.step_names(), undone: None };
            let action = step
                .check(definition.format, scope)
                .and_then(|action| step.refuse_results_of(&without_result, &action).map(|()| action));
            let action = action.map_err(|it| Mistake { why: format!("step `{name}`, {}", it.why), ..it })?;
            definition.steps.push(NamedStep { name: name.to_owned(), action });
            check(&definition, Some(step.name.span()))?;
        }
        check(&definition, Some(self.step.span()))?;
        let room =
            read("room", &self.room, |room| if room.as_integer() == Some(0) { Ok(0) } else { fields::bytes(room) })?;
        definition.room = room.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        check(&definition, span(&self.room))?;
        definition.keep = self.keep.as_ref().map(|keep| *keep.get_ref());
        check(&definition, span(&self.keep))?;
        Ok(definition)
    }
}

impl FileStep {
    fn check(&self, format: Format, scope: Scope<'_>) -> Result<Action, Mistake> {
        if format == Format::One {
            let names = ["body", "undo_body", "keep_result", "deadline", "wait"];
            self.refuse(&names, "it needs `format = 2` at the top of the file")?;
        }
        if self.undo.is_none() {
            self.refuse(&["undo_method", "undo_body", "undo_done"], "the step has no `undo`")?;
        }
        if let Some(wait) = &self.wait {
            let names = ["run", "method", "body", "refused", "done", "keep_result", "undo", "headers", "within"];
            self.refuse(&names, "a step that waits calls nothing; put the call into a step of its own")?;
            self.refuse(&["deadline"], "a step that waits for a signal has a `timeout` instead")?;
            return self.check_wait(wait);
        }
        self.refuse(&["timeout", "on_timeout"], "it is for `wait = \"signal\"`; a call has `within` and `deadline`")?;
        let run = self.call(format, scope)?.ok_or_else(|| mistake(&self.name, "missing field `run`"))?;
        let undo = self.call(format, Scope { undone: Some(self.name.get_ref().trim()), ..scope })?;
        Ok(Action::Call { run, undo, deadline: read("deadline", &self.deadline, fields::duration)? })
    }

    /// Finds the fields in a step of format 1, which sends them as they are written.
    fn unfilled_fields(&self) -> Vec<Mistake> {
        let urls = [("run", &self.run), ("undo", &self.undo)]
            .map(|(name, url)| (name, url.as_ref().filter(|url| has_field(url.get_ref())).map(Spanned::span)));
        let headers = self.headers.as_ref().filter(|all| all.get_ref().values().any(|value| has_field(value)));
        let why = "its field is sent as it is written; fields need `format = 2` at the top of the file";
        let describe = |(name, at): (_, Option<_>)| {
            Some(Mistake { at: at?, why: format!("step `{}`, `{name}`: {why}", self.name.get_ref()) })
        };
        urls.into_iter().chain([("headers", headers.map(Spanned::span))]).filter_map(describe).collect()
    }

    fn keeps_result(&self) -> bool {
        self.keep_result.as_ref().is_none_or(|keep| *keep.get_ref())
    }

    /// Fails if this step's call or undo uses the result of one of `steps`, which are the steps
    /// that don't keep their results. Such a result is always `null`, so a call that needs a part
    /// of it would fail in every run.
    fn refuse_results_of(&self, steps: &[&str], action: &Action) -> Result<(), Mistake> {
        let Action::Call { run, undo, .. } = action else { return Ok(()) };
        let calls = [
            (Some(run), ("run", span(&self.run)), ("body", span(&self.body))),
            (undo.as_ref(), ("undo", span(&self.undo)), ("undo_body", span(&self.undo_body))),
        ];
        for (call, url_field, body_field) in calls {
            let Some(call) = call else { continue };
            for step in steps {
                let (name, at) = if call.target.path.needs_result_of(step) {
                    url_field
                } else if call.body.as_ref().is_some_and(|body| body.needs_result_of(step)) {
                    body_field
                } else {
                    continue;
                };
                let why = format!("`{name}`: it uses the result of the step `{step}`, which has `keep_result = false`");
                return Err(Mistake { at: at.unwrap_or_default(), why });
            }
        }
        Ok(())
    }

    /// Fails if the step has any of these fields.
    fn refuse(&self, names: &[&str], why: &str) -> Result<(), Mistake> {
        let all = [
            ("run", span(&self.run)),
            ("method", span(&self.method)),
            ("body", span(&self.body)),
            ("refused", span(&self.refused)),
            ("done", span(&self.done)),
            ("keep_result", span(&self.keep_result)),
            ("undo", span(&self.undo)),
            ("undo_method", span(&self.undo_method)),
            ("undo_body", span(&self.undo_body)),
            ("undo_done", span(&self.undo_done)),
            ("headers", span(&self.headers)),
            ("within", span(&self.within)),
            ("deadline", span(&self.deadline)),
            ("wait", span(&self.wait)),
            ("timeout", span(&self.timeout)),
            ("on_timeout", span(&self.on_timeout)),
        ];
        let found = all.into_iter().filter(|(name, _)| names.contains(name)).find_map(|(name, at)| Some((name, at?)));
        found.map_or(Ok(()), |(name, at)| Err(Mistake { at, why: format!("`{name}`: {why}") }))
    }

    fn check_wait(&self, wait: &Spanned<Value>) -> Result<Action, Mistake> {
        if !fields::text(wait.get_ref()).eq_ignore_ascii_case("signal") {
            let why = |why| mistake(wait, format!("`wait` is \"signal\" or a time: {why}"));
            let time = fields::duration(wait.get_ref()).map_err(why)?;
            self.refuse(&["timeout", "on_timeout"], "it is for `wait = \"signal\"`")?;
            return Ok(Action::Pause(time));
        }
        let timeout = read("timeout", &self.timeout, fields::duration)?;
        let then = read("on_timeout", &self.on_timeout, |then| match fields::text(then).to_lowercase().as_str() {
            _ if timeout.is_none() => Err("the step has no `timeout`".to_owned()),
            "undo" => Ok(OnTimeout::Undo),
            "continue" => Ok(OnTimeout::Continue),
            _ => Err("write \"undo\" or \"continue\"".to_owned()),
        })?;
        Ok(Action::Signal(timeout.map(|time| (time, then.unwrap_or(OnTimeout::Undo)))))
    }

    /// Parses the step's call, or its undo if `scope.undone` is set.
    fn call(&self, format: Format, scope: Scope<'_>) -> Result<Option<Arc<Call>>, Mistake> {
        let (name, prefix, target, method, body, done, refused) = match scope.undone {
            None => ("run", "", &self.run, &self.method, &self.body, &self.done, &self.refused),
            Some(_) => ("undo", "undo_", &self.undo, &self.undo_method, &self.undo_body, &self.undo_done, &None),
        };
        let target = read(name, target, |text| match format {
            Format::One => Target::parse(text, Text(vec![Piece::Literal(fields::expand(text, scope.variable)?)])),
            Format::Two => Target::parse(text, Text::checked(text.trim(), scope)?),
        })?;
        let Some(target) = target else { return Ok(None) };
        let method = read(&format!("{prefix}method"), method, fields::method)?.unwrap_or(Method::POST);
        let headers = self.headers(format, scope)?;
        let is_form = super::caller::is_form(&headers);
        let body = read(&format!("{prefix}body"), body, |body| match body.as_str() {
            _ if method == Method::GET => Err("a GET has no body; put the fields into the URL".to_owned()),
            Some(text) if text.contains("\":") => Err("write a table, like { amount = \"{input.cents}\" }".to_owned()),
            _ => Some(Json::parse(body, scope)?)
                .filter(|body| !is_form || body.form().is_some())
                .ok_or_else(|| "a form is a table without lists or tables in it".to_owned()),
        })?;
        let done = read(&format!("{prefix}done"), done, fields::statuses)?.unwrap_or_default();
        let refused = read("refused", refused, |list| match fields::statuses(list)? {
            list if list.iter().any(|status| done.contains(status)) => Err("a status is also in `done`".to_owned()),
            list => Ok(list),
        })?;
        Ok(Some(Arc::new(Call {
            format,
            method,
            target,
            headers,
            body,
            within: read("within", &self.within, fields::within)?.unwrap_or(WITHIN),
            refused: refused.unwrap_or_default(),
            done,
            keeps_result: scope.undone.is_none() && self.keeps_result(),
        })))
    }

    fn headers(&self, format: Format, scope: Scope<'_>) -> Result<HeaderMap, Mistake> {
        let Some(headers) = &self.headers else { return Ok(HeaderMap::new()) };
        let header = |(name, value): (&String, &String)| {
            let has_field = ["{input", "{result", "{run."].iter().any(|field| value.contains(field));
            let header = match format {
                Format::Two if has_field => {
                    Err("fields of the run are allowed only in the URL and the body".to_owned())
                }
                _ => fields::header(name, value, scope.variable),
            };
            header.map_err(|why| mistake(headers, format!("header `{name}`: {why}")))
        };
        headers.get_ref().iter().map(header).collect()
    }
}

#[cfg(test)]
#[path = "file_tests.rs"]
mod tests;
