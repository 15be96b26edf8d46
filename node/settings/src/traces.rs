//! Reads OpenTelemetry's standard variables, which enable and configure trace export. Also validates those that the SDK
//! reads itself, because it silently ignores invalid values. Pure. Errors never quote a value, which may hold a secret.

use std::{path::PathBuf, time::Duration};

use http::{HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use twinfeed_telemetry::otlp::Options;
use twinfeed_wire::TlsFiles;

use super::source::Problem;

/// OpenTelemetry's default.
const TIMEOUT_MS: u64 = 10_000;
/// Upper bound for milliseconds and span counts. The queue is allocated up front, at a few hundred bytes per span.
const NUMBER_MAX: u64 = 1_000_000;
const SAMPLERS: [&str; 3] = ["always_on", "always_off", "traceidratio"];

/// Returns `None` if no collector is set or tracing is off. The other variables are not validated in that case.
pub(super) fn read(environment: &[(String, String)], problems: &mut Vec<Problem>) -> Option<Options> {
    let mut variables = Variables { environment, problems };
    let has_value = |name, word: &str| variables.find(name).is_some_and(|(_, value)| value.eq_ignore_ascii_case(word));
    if has_value("OTEL_SDK_DISABLED", "true") || has_value("OTEL_TRACES_EXPORTER", "none") {
        return None;
    }
    variables.find("OTEL_EXPORTER_OTLP_ENDPOINT")?;
    let wanted = "must be the http://host:port or https://host:port of a collector's gRPC receiver (usually port 4317)";
    let endpoint = variables.parsed("OTEL_EXPORTER_OTLP_ENDPOINT", wanted, endpoint);
    let timeout = Duration::from_millis(variables.number("OTEL_EXPORTER_OTLP_TIMEOUT").unwrap_or(TIMEOUT_MS));
    variables.check_those_of_the_sdk();
    let files = variables.files();
    let service = variables.find("OTEL_SERVICE_NAME").map(|(_, name)| name.clone());
    endpoint.map(|(address, is_protected)| Options { address, tls: is_protected.then_some(files), timeout, service })
}

struct Variables<'a> {
    environment: &'a [(String, String)],
    problems: &'a mut Vec<Problem>,
}

impl<'a> Variables<'a> {
    /// Returns a variable's name and value. The trace-specific form takes precedence, and an empty value counts as unset.
    fn find(&self, name: &str) -> Option<&'a (String, String)> {
        let set = |name: &str| self.environment.iter().find(|(other, value)| other == name && !value.is_empty());
        set(&name.replace("_OTLP_", "_OTLP_TRACES_")).or_else(|| set(name))
    }

    fn parsed<T>(&mut self, name: &str, wanted: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let (variable, value) = self.find(name)?;
        let parsed = parse(value);
        if parsed.is_none() {
            self.problems.push(Problem::of_variable(variable, wanted));
        }
        parsed
    }

    fn check(&mut self, name: &str, wanted: &str, fits: impl FnOnce(&str) -> bool) {
        self.parsed(name, wanted, |value| fits(value).then_some(()));
    }

    fn number(&mut self, name: &str) -> Option<u64> {
        let wanted = format!("must be a number from 1 to {NUMBER_MAX}, without a unit");
        self.parsed(name, &wanted, |value| value.parse().ok().filter(|number| (1..=NUMBER_MAX).contains(number)))
    }

    fn files(&mut self) -> TlsFiles {
        let names = ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|end| format!("OTEL_EXPORTER_OTLP_{end}"));
        let [authority, certificate, key] =
            names.each_ref().map(|name| self.find(name).map(|(_, path)| PathBuf::from(path)));
        self.check(&names[1], &format!("also requires {}", names[2]), |_| key.is_some());
        self.check(&names[2], &format!("also requires {}", names[1]), |_| certificate.is_some());
        TlsFiles { own: certificate.zip(key), authority }
    }

    fn check_those_of_the_sdk(&mut self) {
        self.check("OTEL_TRACES_EXPORTER", "must be otlp or none", |value| value == "otlp");
        self.check("OTEL_EXPORTER_OTLP_PROTOCOL", "must be grpc: no other protocol is supported", |value| {
            value == "grpc"
        });
        self.check("OTEL_EXPORTER_OTLP_COMPRESSION", "must be none: a node does not compress spans", |value| {
            value == "none"
        });
        let wanted = format!("must be one of {}, optionally prefixed with parentbased_", SAMPLERS.join(", "));
        self.check("OTEL_TRACES_SAMPLER", &wanted, |value| {
            SAMPLERS.contains(&value.strip_prefix("parentbased_").unwrap_or(value))
        });
        self.check("OTEL_TRACES_SAMPLER_ARG", "must be a number from 0 to 1", |value| {
            value.parse().is_ok_and(|ratio: f64| (0.0..=1.0).contains(&ratio))
        });
        let pairs = "must have the form name=value,name=value";
        self.check("OTEL_EXPORTER_OTLP_HEADERS", pairs, |value| value.split_terminator(',').all(is_header));
        self.check("OTEL_RESOURCE_ATTRIBUTES", pairs, |value| {
            value.split_terminator(',').all(|pair| pair.contains('='))
        });
        for name in ["OTEL_BSP_SCHEDULE_DELAY", "OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE"] {
            self.number(name);
        }
    }
}

/// Parses an endpoint into the address to connect to and whether to use TLS.
fn endpoint(text: &str) -> Option<(Uri, bool)> {
    let url: Uri = text.parse().ok()?;
    let (is_protected, usual_port) = match url.scheme_str()? {
        "http" => (false, 80),
        "https" => (true, 443),
        _ => return None,
    };
    let host = url.host().filter(|host| !host.is_empty() && url.path() == "/" && url.query().is_none())?;
    // `Uri` accepts user info before the host and an invalid port, so both are checked here.
    let port: u16 = match url.authority()?.as_str().strip_prefix(host)? {
        "" => usual_port,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    Some((format!("http://{host}:{port}").parse().ok()?, is_protected))
}

fn is_header(pair: &str) -> bool {
    pair.split_once('=').is_some_and(|(name, value)| {
        let value: Vec<u8> = percent_decode_str(value.trim()).collect();
        name.trim().parse::<HeaderName>().is_ok() && HeaderValue::from_bytes(&value).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLLECTOR: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector:4317");

    fn of(pairs: &[(&str, &str)]) -> (Option<Options>, Vec<String>) {
        let environment: Vec<_> = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let mut problems = Vec::new();
        (read(&environment, &mut problems), problems.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn traces_are_off_unless_a_collector_is_named() {
        let wrong = ("OTEL_TRACES_SAMPLER", "xray");
        for pairs in [
            &[wrong][..],
            &[wrong, (COLLECTOR.0, "")],
            &[wrong, COLLECTOR, ("OTEL_SDK_DISABLED", "TRUE")],
            &[wrong, COLLECTOR, ("OTEL_TRACES_EXPORTER", "none")],
        ] {
            assert_eq!(of(pairs), (None, Vec::new()), "{pairs:?}");
        }
    }

    #[test]
    fn the_trace_specific_variable_takes_precedence() {
        let options = of(&[COLLECTOR, ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://[::1]")]).0.expect("on");
        assert_eq!((options.address.to_string().as_str(), options.tls.is_some()), ("http://[::1]:443/", true));
    }

    #[test]
    fn a_wrong_value_is_named_by_its_variable_and_not_shown() {
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "collector:4317"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://collector:99999"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://collector:4318/v1/traces"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://ann:secret@collector"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization: secret"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "/key.pem"),
            ("OTEL_TRACES_EXPORTER", "zipkin"),
            ("OTEL_TRACES_SAMPLER", "xray"),
            ("OTEL_TRACES_SAMPLER_ARG", "50"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "99999999999"),
        ] {
            let (_, problems) = of(&[COLLECTOR, (name, value)]);
            assert!(
                matches!(&problems[..], [one] if one.starts_with(name) && !one.contains(value)),
                "{value}: {problems:?}"
            );
        }
    }
}
