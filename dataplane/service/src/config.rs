//! Loads configuration: defaults, overridden by a TOML file, overridden by environment variables.
//! Unknown keys are refused.

use figment::{
    Figment, Metadata, Profile, Provider,
    error::{Actual, Kind},
    providers::{Format, Toml},
    value::{Dict, Map, Value},
};
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, fmt::Write, path::Path};

/// Prefix of all environment variables that are read.
const PREFIX: &str = "FOREBAY_";

/// Variables with this prefix that are not configuration: those of [`crate::telemetry`], that of the
/// command line, and those of the project's own tests and benchmarks, whose child processes inherit them.
const NOT_KEYS: [&str; 7] = [
    "FOREBAY_LOG",
    "FOREBAY_LOG_FORMAT",
    "FOREBAY_KERNEL_FEATURES",
    "FOREBAY_BIN",
    "FOREBAY_BENCH_DIR",
    "FOREBAY_CERTIFICATES",
    "FOREBAY_WEBHOOK_TOKEN",
];

/// Prefix of the variables for the flags of the operator.
const OPERATOR_PREFIX: &str = "FOREBAY_OPERATOR_";

/// The top-level keys of all commands. Commands share their environment, so each ignores the variables
/// of the others. `make references` compares this list with the configurations.
const ALL_KEYS: &str = "advertise allow_other data_dir endpoint eviction high_watermark host_socket \
    http https id insecure join keep_cores_awake keeper key_file kubelet_endpoint listen \
    lock_timeout_seconds low_watermark master memory mount_point mounter mounts node_name passthrough \
    peers registration_dir revision s3 scrub seal_key socket sockets_dir spread_reads state_dir \
    takeover_seconds tiers tls webhook_listen webhook_token_file worker_socket writable";

/// Names of the two layers in errors.
const FILE: &str = "file";
const ENVIRONMENT: &str = "environment";

/// An invalid configuration. The text names file, key and remedy on one line.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

/// Loads a configuration from the type's serde defaults, `file`, and environment variables
/// `FOREBAY_KEY` (nested keys joined by `__`), in ascending order of precedence.
///
/// `T` must have `#[serde(deny_unknown_fields)]` at every level, which is what refuses unknown
/// keys.
pub fn load<T: DeserializeOwned>(file: Option<&Path>) -> Result<T, ConfigError> {
    // No configuration key is a variable that is not UTF-8.
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    load_from(file, variables)
}

fn load_from<T: DeserializeOwned>(
    file: Option<&Path>,
    variables: impl Iterator<Item = (String, String)>,
) -> Result<T, ConfigError> {
    let mut variables: BTreeMap<String, String> = variables.filter(is_key).collect();
    let values = file.map(read).transpose()?;
    loop {
        let error = match layers(values.clone(), &variables).extract() {
            Ok(config) => return Ok(config),
            Err(error) => error,
        };
        let before = variables.len();
        if let Some(other) = key_of_another_command(&error) {
            variables.retain(|name, _| key_of(name).split('.').next() != Some(other));
        }
        if variables.len() == before {
            // Only the first error is reported; the next run reports the next one.
            return Err(ConfigError(describe(&error, file, &variables)));
        }
    }
}

fn layers(file: Option<Dict>, variables: &BTreeMap<String, String>) -> Figment {
    let file = file.map(|values| Layer { name: FILE, values });
    let variables = variables.iter().map(|(name, text)| {
        let value = text.parse::<Value>().unwrap_or_else(|never| match never {});
        let values = figment::util::nest(key_of(name), value).into_dict();
        Layer {
            name: ENVIRONMENT,
            values: values.unwrap_or_default(),
        }
    });
    (file.into_iter().chain(variables)).fold(Figment::new(), Figment::merge)
}

/// `tls.dir` for `FOREBAY_TLS__DIR`.
fn key_of(variable: &str) -> String {
    variable[PREFIX.len()..]
        .to_ascii_lowercase()
        .replace("__", ".")
}

/// The unknown key that caused an error, if another command has it.
fn key_of_another_command(error: &figment::Error) -> Option<&'static str> {
    match &error.kind {
        Kind::UnknownField(field, _) if error.path.iter().all(|key| key == field) => {
            ALL_KEYS.split(' ').find(|key| key == field)
        }
        _ => None,
    }
}

/// Whether a variable is a configuration key: it has the prefix, and is neither a log setting nor
/// one that Kubernetes adds to every pod beside a Service of that name.
fn is_key((name, value): &(String, String)) -> bool {
    let service_link = name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || ["tcp://", "udp://", "sctp://"]
            .iter()
            .any(|scheme| value.starts_with(scheme))
        || (name.contains("_PORT_")
            && ["_PROTO", "_PORT", "_ADDR"]
                .iter()
                .any(|end| name.ends_with(end)));
    name.len() > PREFIX.len()
        && name.starts_with(PREFIX)
        && !NOT_KEYS.contains(&name.as_str())
        && !name.starts_with(OPERATOR_PREFIX)
        && !service_link
}

fn read(file: &Path) -> Result<Dict, ConfigError> {
    let text = forebay_types::input::read_text(file).map_err(|error| {
        let shown = file.display();
        ConfigError(match error.kind() {
            std::io::ErrorKind::NotFound => {
                format!("configuration file {shown} does not exist: give the path of a TOML file")
            }
            std::io::ErrorKind::InvalidData => {
                format!("configuration file {shown} is not UTF-8 text: give a TOML file")
            }
            _ => format!("cannot read configuration file {shown}: {error}"),
        })
    })?;
    Toml::from_str::<Dict>(&text).map_err(|error| {
        let error = error.to_string();
        // The library spreads the error over several lines: the first says where, the last says
        // what.
        let place = error.lines().next().unwrap_or_default();
        let what = error.lines().next_back().unwrap_or_default();
        ConfigError(format!(
            "configuration file {}: {}: {what}",
            file.display(),
            place.strip_prefix("TOML parse error at ").unwrap_or(place),
        ))
    })
}

struct Layer {
    name: &'static str,
    values: Dict,
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.name)
    }

    fn data(&self) -> figment::Result<Map<Profile, Dict>> {
        Ok(Profile::Default.collect(self.values.clone()))
    }
}

/// One line: where, which key, what is wrong, how to fix it.
fn describe(
    error: &figment::Error,
    file: Option<&Path>,
    variables: &BTreeMap<String, String>,
) -> String {
    let mut path = error.path.clone();
    let mut origins = error.origins().iter();
    let is_of_environment = origins.any(|origin| origin.metadata.name == ENVIRONMENT);
    let (what, remedy) = match error.kind.clone() {
        Kind::UnknownField(field, known) => {
            if path.last() != Some(&field) {
                path.push(field);
            }
            (
                "unknown key".to_owned(),
                choices("remove it, or use one of", known),
            )
        }
        Kind::UnknownVariant(found, known) => (
            format!("unknown value '{found}'"),
            choices("use one of", known),
        ),
        Kind::MissingField(field) => {
            path.push(field.into_owned());
            // A variable replaces a list as a whole, so there is none for a key of an entry.
            let remedy = if path.iter().any(|key| key.parse::<usize>().is_ok()) {
                ": add it to that entry of the list".to_owned()
            } else {
                let variable = path.join("__").to_ascii_uppercase();
                format!(": set it in the file or as {PREFIX}{variable}")
            };
            ("missing".to_owned(), remedy)
        }
        Kind::InvalidType(Actual::Map, expected) if expected == "a sequence" => (
            "is a list".to_owned(),
            ": give it as a whole, such as [{key=\"value\"}, {key=\"other\"}]".to_owned(),
        ),
        Kind::InvalidType(found, expected) | Kind::InvalidValue(found, expected) => {
            (format!("found {found}"), format!(": use {expected}"))
        }
        Kind::InvalidLength(found, expected) => {
            (format!("has {found} items"), format!(": use {expected}"))
        }
        Kind::DuplicateField(field) => (format!("'{field}' is given twice"), ": keep one".into()),
        other => (other.to_string(), String::new()),
    };
    let mut text = match (is_of_environment, file) {
        (true, _) => match variable_of(&path, variables) {
            Some(variable) => format!("environment variable {variable}: "),
            None => "environment: ".to_owned(),
        },
        (_, Some(file)) => format!("configuration file {}: ", file.display()),
        (_, None) => "configuration: ".to_owned(),
    };
    if !path.is_empty() {
        let _ = write!(text, "key '{}': ", path.join("."));
    }
    text.push_str(&what);
    text.push_str(&remedy);
    text.replace('\n', " ")
}

fn choices(introduction: &str, known: &[&str]) -> String {
    match known {
        [] => String::new(),
        known => format!(": {introduction} {}", known.join(", ")),
    }
}

/// The variable that set the value at `path`, directly or as part of an inline table or list.
fn variable_of(path: &[String], variables: &BTreeMap<String, String>) -> Option<String> {
    (1..=path.len())
        .rev()
        .map(|len| format!("{PREFIX}{}", path[..len].join("__").to_ascii_uppercase()))
        .find(|name| variables.contains_key(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::ByteSize;
    use serde::Deserialize;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(default, deny_unknown_fields)]
    struct Settings {
        port: u16,
        name: String,
        cache: Cache,
        tiers: Vec<Tier>,
    }

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(default, deny_unknown_fields)]
    struct Cache {
        budget: ByteSize,
        policy: Policy,
    }

    impl Default for Cache {
        fn default() -> Cache {
            Cache {
                budget: ByteSize(7),
                policy: Policy::Lru,
            }
        }
    }

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(rename_all = "lowercase")]
    enum Policy {
        Lru,
        Lfu,
    }

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields)]
    struct Tier {
        dir: String,
        size: ByteSize,
    }

    fn with(text: &str, variables: &[(&str, &str)]) -> Result<Settings, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("forebay.toml");
        std::fs::write(&file, text).unwrap();
        let variables = variables
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        load_from(Some(&file), variables)
            .map_err(|error| error.0.replace(&file.display().to_string(), "F"))
    }

    #[test]
    fn the_environment_overrides_the_file_and_the_file_the_defaults() {
        let text = "port = 1\nname = 'a'\n[cache]\npolicy = 'lfu'\n";
        let settings = with(text, &[]).unwrap();
        assert_eq!((settings.port, settings.name.as_str()), (1, "a"));
        assert_eq!(
            settings.cache,
            Cache {
                budget: ByteSize(7),
                policy: Policy::Lfu
            }
        );
        let variables = [
            ("FOREBAY_PORT", "2"),
            ("FOREBAY_CACHE__BUDGET", "1Ki"),
            ("FOREBAY_TIERS", "[{dir=\"/a\",size=\"1MiB\"}]"),
        ];
        let settings = with(text, &variables).unwrap();
        assert_eq!((settings.port, settings.name.as_str()), (2, "a"));
        assert_eq!(
            settings.cache,
            Cache {
                budget: ByteSize(1024),
                policy: Policy::Lfu
            }
        );
        assert_eq!(
            settings.tiers,
            [Tier {
                dir: "/a".into(),
                size: ByteSize(1 << 20)
            }]
        );
    }

    #[test]
    fn variables_that_are_not_keys_are_left_alone() {
        let variables = [
            ("FOREBAY_LOG", "debug"),
            ("FOREBAY_LOG_FORMAT", "json"),
            ("FOREBAY_MASTER_SERVICE_HOST", "10.0.0.1"),
            ("FOREBAY_MASTER_SERVICE_PORT_GRPC", "80"),
            ("FOREBAY_MASTER_PORT", "tcp://10.0.0.1:80"),
            ("FOREBAY_MASTER_PORT_80_TCP", "tcp://10.0.0.1:80"),
            ("FOREBAY_MASTER_PORT_80_TCP_ADDR", "10.0.0.1"),
            ("FOREBAY_WEBHOOK_TOKEN", "0123456789abcdef"),
            ("FOREBAY_OPERATOR_IMAGE", "forebay:1"),
            // Keys of other commands.
            ("FOREBAY_MASTER", "m:7000"),
            ("FOREBAY_TLS__DIR", "/tls"),
            ("HOME", "/root"),
        ];
        assert_eq!(with("", &variables), Ok(Settings::default()));
    }

    #[test]
    fn errors_are_one_line_that_names_place_key_value_and_remedy() {
        let no: &[(&str, &str)] = &[];
        for (text, variables, expected) in [
            (
                "prot = 1",
                no,
                "configuration file F: key 'prot': unknown key: remove it, or use one of \
                 port, name, cache, tiers",
            ),
            (
                "[cache]\nbudgte = 1",
                no,
                "configuration file F: key 'cache.budgte': unknown key: remove it, or use one of \
                 budget, policy",
            ),
            (
                "port = 'x'",
                no,
                "configuration file F: key 'port': found string \"x\": use u16",
            ),
            (
                "[cache]\nbudget = '10 parsecs'",
                no,
                "configuration file F: key 'cache.budget': bad size '10 parsecs': use bytes or a \
                 unit, as in 512MiB or 10GiB",
            ),
            (
                "[cache]\npolicy = 'best'",
                no,
                "configuration file F: key 'cache.policy': unknown value 'best': use one of \
                 lru, lfu",
            ),
            (
                "[[tiers]]\nsize = 1",
                no,
                "configuration file F: key 'tiers.0.dir': missing: add it to that entry of the list",
            ),
            (
                "",
                &[("FOREBAY_TIERS__0__DIR", "/a")],
                "environment: key 'tiers': is a list: give it as a whole, such as \
                 [{key=\"value\"}, {key=\"other\"}]",
            ),
            (
                "master = 'm:1'",
                &[("FOREBAY_MASTER", "m:1")],
                "configuration file F: key 'master': unknown key: remove it, or use one of \
                 port, name, cache, tiers",
            ),
            (
                "",
                &[("FOREBAY_CACHE__BUDGET", "lots")],
                "environment variable FOREBAY_CACHE__BUDGET: key 'cache.budget': bad size 'lots': \
                 use bytes or a unit, as in 512MiB or 10GiB",
            ),
            (
                "",
                &[("FOREBAY_PROT", "1")],
                "environment variable FOREBAY_PROT: key 'prot': unknown key: remove it, or use \
                 one of port, name, cache, tiers",
            ),
            (
                "",
                &[("FOREBAY_TIERS", "[{dir=\"/a\",size=\"huge\"}]")],
                "environment variable FOREBAY_TIERS: key 'tiers.0.size': bad size 'huge': use \
                 bytes or a unit, as in 512MiB or 10GiB",
            ),
        ] {
            assert_eq!(
                with(text, variables).unwrap_err(),
                expected,
                "{text} {variables:?}"
            );
        }
        let broken = with("port = = 1", no).unwrap_err();
        assert!(
            broken.starts_with("configuration file F: line 1, column 8: "),
            "{broken}"
        );
        assert!(!broken.contains('\n'), "{broken}");
    }

    #[test]
    fn a_missing_file_is_named() {
        let error = load_from::<Settings>(Some(Path::new("/no/such.toml")), std::iter::empty());
        assert_eq!(
            error.unwrap_err().0,
            "configuration file /no/such.toml does not exist: give the path of a TOML file"
        );
    }
}
