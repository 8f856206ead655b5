//! Logs to standard error.

use std::io::{self, IsTerminal};
use tracing_subscriber::{EnvFilter, fmt};

/// Libraries whose info messages are irrelevant to operators. A filter that names one of them
/// overrides this.
const QUIET: &str = "h2=warn,hyper=warn,hyper_util=warn,tower=warn,tonic=warn,reqwest=warn,\
                     rustls=warn,reqsign=warn,s3s=off,kube_client=warn";

/// The audit log is written unless a filter names it.
const AUDIT: &str = "audit=info";

/// Sets up logging: `FOREBAY_LOG` sets the filter (default `info`), `FOREBAY_LOG_FORMAT=json` the
/// format. Further calls have no effect.
pub fn init() {
    init_with("info", io::stderr().is_terminal());
}

/// Whether each line of the log is a JSON object.
pub fn is_json() -> bool {
    std::env::var("FOREBAY_LOG_FORMAT").is_ok_and(|format| format == "json")
}

/// Like [`init`], with the filter that applies without `FOREBAY_LOG`.
pub fn init_with(default_filter: &str, has_colors: bool) {
    let wanted = std::env::var("FOREBAY_LOG").unwrap_or_else(|_| default_filter.to_owned());
    let (filter, complaint) = filter(&wanted);
    let builder = fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        // It would report a full disk on standard error, too, and panic.
        .log_internal_errors(false)
        .with_ansi(has_colors);
    // Fails only if logging is already set up, for example by a test harness.
    let _ = if is_json() {
        builder.json().try_init()
    } else {
        builder.try_init()
    };
    if let Some(complaint) = complaint {
        tracing::warn!("{complaint}");
    }
}

/// Parses `wanted`; if it is invalid, returns the default filter and the reason.
fn filter(wanted: &str) -> (EnvFilter, Option<String>) {
    match EnvFilter::try_new(format!("{QUIET},{AUDIT},{wanted}")) {
        Ok(filter) => (filter, None),
        Err(error) => (
            EnvFilter::new(format!("{QUIET},{AUDIT},info")),
            Some(format!(
                "ignoring FOREBAY_LOG='{wanted}': {error}: use a level (error, warn, info, debug, \
                 trace) or target=level pairs"
            )),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_quiet_unless_named() {
        let (default, _) = filter("debug");
        assert!(default.to_string().contains("hyper=warn"), "{default}");
        let (few, _) = filter("error");
        assert!(few.to_string().contains("audit=info"), "{few}");
        let (named, complaint) = filter("info,hyper=trace");
        assert!(
            complaint.is_none() && named.to_string().contains("hyper=trace"),
            "{named}"
        );
        assert!(!named.to_string().contains("hyper=warn"), "{named}");
    }

    #[test]
    fn a_bad_filter_is_reported_and_the_default_used() {
        let (default, complaint) = filter("forebay=loud");
        assert!(default.to_string().contains("info"), "{default}");
        assert!(complaint.unwrap().contains("FOREBAY_LOG='forebay=loud'"));
    }
}
