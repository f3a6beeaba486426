//! Parses the trace collector's address, and OpenTelemetry's standard environment variables for
//! exporting traces.

use ringfence_input::address;

/// The default port for OTLP over gRPC.
const PORT: u16 = 4317;

/// Normalizes a collector's address to `http://host:port` or `https://host:port`. The input may
/// omit the scheme and the port.
///
/// # Errors
/// A message for the caller to append to the setting's name, such as `is "x"; it must be …`.
pub fn endpoint(text: &str) -> Result<String, String> {
    let text = text.trim();
    let (scheme, host) = text.split_once("://").unwrap_or(("http", text));
    let (scheme, host) = (scheme.to_ascii_lowercase(), host.trim_end_matches('/'));
    if !["http", "https"].contains(&scheme.as_str()) {
        return Err(format!("is {text:?}; it must be a URL such as http://127.0.0.1:{PORT}"));
    }
    if host.contains('/') {
        return Err(format!(
            "is {text:?}, and has a path; traces are sent over gRPC, so leave the path out: http://127.0.0.1:{PORT}"
        ));
    }
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.contains(']'));
    let host = if has_port { host.to_owned() } else { format!("{host}:{PORT}") };
    address::check(&host)?;
    Ok(format!("{scheme}://{host}"))
}

/// In each pair, the variable for traces overrides the variable for all kinds of telemetry.
const ENDPOINTS: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
const PROTOCOLS: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"];
const DISABLED: &str = "OTEL_SDK_DISABLED";
const EXPORTER: &str = "OTEL_TRACES_EXPORTER";
const SERVICE_NAME: &str = "OTEL_SERVICE_NAME";
const ATTRIBUTES: &str = "OTEL_RESOURCE_ATTRIBUTES";

/// The chosen destination for traces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// `None` if tracing is off.
    pub endpoint: Option<String>,
    /// One warning for each variable that was ignored as invalid.
    pub ignored: Vec<String>,
}

/// Returns the name and value of the first of these variables that is set. An empty variable counts
/// as unset, as OpenTelemetry specifies.
fn given(variable: impl Fn(&str) -> Option<String>, names: &[&'static str]) -> Option<(&'static str, String)> {
    names.iter().find_map(|name| {
        let value = variable(name)?.trim().to_owned();
        (!value.is_empty()).then_some((*name, value))
    })
}

/// Decides where traces go, based on the configured endpoint and the environment.
///
/// # Errors
/// The reason why the requested traces can't be sent.
pub fn choose(configured: Option<&str>, variable: impl Fn(&str) -> Option<String>) -> Result<Choice, String> {
    let (mut ignored, mut wanted) = (Vec::new(), false);
    if let Some((name, value)) = given(&variable, &[DISABLED]) {
        match value.to_ascii_lowercase().as_str() {
            "true" => return Ok(Choice::default()),
            "false" => {}
            _ => ignored.push(format!("{name} is {value:?}, which is neither true nor false")),
        }
    }
    if let Some((name, value)) = given(&variable, &[EXPORTER]) {
        let mut exporters: Vec<_> = value.split(',').map(|name| name.trim().to_ascii_lowercase()).collect();
        exporters.retain(|name| !name.is_empty());
        if exporters.iter().any(|name| name == "otlp") {
            wanted = true;
        } else if exporters.iter().all(|name| name == "none") {
            return Ok(Choice::default());
        } else if !exporters.iter().any(|name| ["console", "logging", "jaeger", "zipkin"].contains(&name.as_str())) {
            ignored.push(format!("{name} is {value:?}, which is not a known exporter; this server supports only otlp"));
        } else if configured.is_none() {
            return Err(format!("{name} is {value:?}, but this server supports only otlp"));
        }
    }
    if let Some(endpoint) = configured {
        return Ok(Choice { endpoint: Some(endpoint.to_owned()), ignored });
    }
    let place = given(&variable, &ENDPOINTS);
    if place.is_none() && !wanted {
        return Ok(Choice { endpoint: None, ignored });
    }
    if let Some((name, value)) = given(&variable, &PROTOCOLS) {
        match value.to_ascii_lowercase().as_str() {
            "grpc" => {}
            "http/protobuf" | "http/json" => {
                return Err(format!(
                    "{name} is {value:?}, but this server sends traces only over gRPC: set it to grpc, and use the collector's \
             gRPC port, which is usually {PORT}"
                ));
            }
            _ => ignored.push(format!("{name} is {value:?}, which is not a known protocol; traces are sent over gRPC")),
        }
    }
    let endpoint = match place {
        Some((name, value)) => endpoint(&value).map_err(|why| format!("{name} {why}"))?,
        // OpenTelemetry's default endpoint.
        None => format!("http://localhost:{PORT}"),
    };
    Ok(Choice { endpoint: Some(endpoint), ignored })
}

/// Returns the resource attributes: `defaults`, overridden by the attributes from the environment.
/// An invalid variable is ignored, and returned as a warning.
pub fn resource(
    defaults: &[(&str, &str)],
    variable: impl Fn(&str) -> Option<String>,
) -> (Vec<(String, String)>, Option<String>) {
    let mut resource: Vec<_> = defaults.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let mut ignored = None;
    if let Some((name, value)) = given(&variable, &[ATTRIBUTES]) {
        match attributes(&value) {
            Some(attributes) => resource.extend(attributes),
            None => ignored = Some(format!("{name} is {value:?}, which is not a list such as key=value,other=value")),
        }
    }
    resource.extend(given(&variable, &[SERVICE_NAME]).map(|(_, name)| ("service.name".to_owned(), name)));
    (resource, ignored)
}

/// Parses comma-separated `key=value` pairs. Commas and equals signs within a key or value are
/// percent-encoded.
fn attributes(text: &str) -> Option<Vec<(String, String)>> {
    let pairs = text.split(',').map(str::trim).filter(|pair| !pair.is_empty());
    let read = pairs.map(|pair| {
        let (key, value) = pair.split_once('=')?;
        let (key, value) = (decoded(key.trim())?, decoded(value.trim())?);
        (!key.is_empty()).then_some((key, value))
    });
    read.collect()
}

/// Decodes percent-encoded text.
fn decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_of_an_address_are_accepted() {
        for (text, meant) in [
            ("http://127.0.0.1:4317", "http://127.0.0.1:4317"),
            ("collector:14317", "http://collector:14317"),
            ("HTTPS://otel.example.org/", "https://otel.example.org:4317"),
            ("http://[::1]", "http://[::1]:4317"),
        ] {
            assert_eq!(endpoint(text).as_deref(), Ok(meant), "{text}");
        }
        for (text, why) in [
            ("http://c:4318/v1/traces", "has a path"),
            ("grpc://c:4317", "it must be a URL such as"),
            ("http://", "for a host"),
            ("http://c:0", "for a port"),
        ] {
            let error = endpoint(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
    fn chosen(configured: Option<&str>, environment: &[(&str, &str)]) -> Result<Choice, String> {
        choose(configured, |name| {
            environment.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned())
        })
    }

    const AT: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://c:4317");

    #[test]
    fn the_environment_switches_traces_on_and_off() {
        let to = |choice: Result<Choice, String>| choice.unwrap().endpoint;
        assert_eq!(to(chosen(None, &[])), None);
        assert_eq!(to(chosen(None, &[AT])).as_deref(), Some("http://c:4317"));
        let of_traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://t:1");
        assert_eq!(to(chosen(None, &[AT, of_traces])).as_deref(), Some("http://t:1"));
        assert_eq!(
            to(chosen(None, &[AT, ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "")])).as_deref(),
            Some("http://c:4317")
        );
        for off in [("OTEL_SDK_DISABLED", "True"), ("OTEL_TRACES_EXPORTER", "none"), ("OTEL_TRACES_EXPORTER", " NONE ")]
        {
            assert_eq!(to(chosen(None, &[AT, off])), None, "{off:?}");
            assert_eq!(to(chosen(Some("http://own:1"), &[off])), None, "{off:?}");
        }
        for on in [("OTEL_SDK_DISABLED", "false"), ("OTEL_SDK_DISABLED", ""), ("OTEL_TRACES_EXPORTER", "console,otlp")]
        {
            assert_eq!(
                chosen(None, &[AT, on]).unwrap(),
                Choice { endpoint: Some(AT.1.to_owned()), ignored: Vec::new() }
            );
        }
        // An exporter without an endpoint uses the default one.
        assert_eq!(to(chosen(None, &[("OTEL_TRACES_EXPORTER", "otlp")])).as_deref(), Some("http://localhost:4317"));
    }

    #[test]
    fn an_invalid_variable_is_ignored_with_a_warning() {
        for wrong in
            [("OTEL_SDK_DISABLED", "1"), ("OTEL_TRACES_EXPORTER", "oltp"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "http")]
        {
            let choice = chosen(None, &[AT, wrong]).unwrap();
            assert_eq!(choice.endpoint.as_deref(), Some(AT.1), "{wrong:?}");
            assert!(matches!(&choice.ignored[..], [reported] if reported.starts_with(wrong.0)), "{choice:?}");
        }
    }

    #[test]
    fn unsupported_protocols_and_exporters_are_reported() {
        let protocol = |value| ("OTEL_EXPORTER_OTLP_PROTOCOL", value);
        assert!(chosen(None, &[AT, protocol("gRPC")]).is_ok());
        for (variable, word) in [
            (protocol("http/protobuf"), "only over gRPC"),
            (protocol("http/json"), "only over gRPC"),
            (("OTEL_TRACES_EXPORTER", "zipkin"), "supports only otlp"),
        ] {
            let why = chosen(None, &[AT, variable]).unwrap_err();
            assert!(why.starts_with(variable.0) && why.contains(word), "{why}");
        }
        // The protocol variable for traces overrides the general protocol variable.
        let of_traces = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc");
        assert!(chosen(None, &[AT, protocol("http/protobuf"), of_traces]).is_ok());
        // These two variables apply only to an endpoint from the environment. An endpoint from the
        // configuration always uses gRPC.
        let others = [protocol("http/protobuf"), ("OTEL_TRACES_EXPORTER", "zipkin")];
        assert_eq!(chosen(Some("http://own:1"), &others).unwrap().endpoint.as_deref(), Some("http://own:1"));
        assert_eq!(chosen(None, &[protocol("http/protobuf")]), Ok(Choice::default()));
    }

    #[test]
    fn otel_service_name_overrides_the_resource_attribute() {
        let named = |environment: &[(&str, &str)]| {
            let defaults = [("service.name", "ringfence"), ("service.version", "1")];
            let (resource, ignored) = resource(&defaults, |name| {
                environment.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned())
            });
            let name = resource.iter().rfind(|(key, _)| key == "service.name").unwrap().1.clone();
            (name, resource.len(), ignored.is_some())
        };
        assert_eq!(named(&[]), ("ringfence".to_owned(), 2, false));
        let attributes = ("OTEL_RESOURCE_ATTRIBUTES", "service.name=lock%2Cs, team = a%3Db,");
        assert_eq!(named(&[attributes]), ("lock,s".to_owned(), 4, false));
        assert_eq!(named(&[attributes, ("OTEL_SERVICE_NAME", "own")]), ("own".to_owned(), 5, false));
        // One mistake invalidates the whole variable.
        for wrong in ["service.name=a,team", "service.name=a%2", "service.name=a%zz", "=a"] {
            assert_eq!(named(&[("OTEL_RESOURCE_ATTRIBUTES", wrong)]), ("ringfence".to_owned(), 2, true), "{wrong}");
        }
    }
}
