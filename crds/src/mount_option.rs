//! Rules and descriptions of mounts, derived from the declarations of the under stores.
//!
//! The options are a closed list: anything else, such as a credential, is refused before it is stored.
//!
//! A definition has no type "boolean or string", and its rules cannot see a field without a type. So the checks that
//! involve such an option are in `manifests/default/dataset-policy.yaml`, and again in [`crate::Store::check`].

use crate::schema;
use forebay_types::MountSpec;
use forebay_ufs_spec::{
    Authority, DefaultValue, STORES, StoreOption, StoreSpec, ValueType, one_of, spelling,
};
use kube::core::{Message, Rule, validate};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The options that version 0.1 took in quotes, and that are no texts. They take both forms.
const QUOTABLE: [&str; 6] = [
    "anonymous",
    "path_style",
    "connections",
    "list_parallel",
    "retries",
    "retry_budget",
];

/// The value of an option of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum OptionValue {
    /// `true` or `false`.
    Boolean(bool),
    /// A number.
    Number(u32),
    /// A text, such as an address or a duration.
    Text(String),
}

impl OptionValue {
    /// `true` or `false`, with or without quotes.
    pub(crate) fn as_boolean(&self) -> Option<bool> {
        match self {
            OptionValue::Boolean(is_set) => Some(*is_set),
            OptionValue::Text(text) => text.parse().ok(),
            OptionValue::Number(_) => None,
        }
    }
}

/// Whether the definition gives an option no type.
fn is_untyped(option: &StoreOption) -> bool {
    option.value == ValueType::Boolean && QUOTABLE.contains(&option.key)
}

/// The names of the options whose values the definition cannot check.
pub fn untyped_options() -> impl Iterator<Item = String> {
    let options = all_options().into_iter().map(|(option, _)| option);
    options
        .filter(|option| is_untyped(option))
        .map(|option| option_name(option.key))
}

/// Name of the option `key` of an under store in a Dataset: `pathStyle` for `path_style`.
pub fn option_name(key: &str) -> String {
    let mut words = key.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        let (initial, rest) = word.split_at(1);
        name + &initial.to_uppercase() + rest
    })
}

/// Key and value with which masters know an option.
pub(crate) fn of_store(name: &str, value: &OptionValue) -> (String, String) {
    let mut options = stores().flat_map(options_of);
    let known = options.find(|option| option_name(option.key) == name);
    let text = match value {
        OptionValue::Boolean(is_set) => is_set.to_string(),
        OptionValue::Number(mode) if known.is_some_and(|o| o.value == ValueType::Mode) => {
            format!("{mode:04o}")
        }
        OptionValue::Number(number) => number.to_string(),
        OptionValue::Text(text) => known.map_or_else(
            || text.clone(),
            |option| spelling::option_value(option, text),
        ),
    };
    (known.map_or(name, |option| option.key).to_owned(), text)
}

/// The under stores that a Dataset can mount.
fn stores() -> impl Iterator<Item = &'static StoreSpec> {
    let stores = STORES.iter().copied();
    stores.filter(|store| store.capabilities.datasets)
}

fn options_of(store: &'static StoreSpec) -> impl Iterator<Item = &'static StoreOption> {
    store.options.iter().filter(|option| option.datasets)
}

/// Every option with the schemes of the stores that have it.
fn all_options() -> Vec<(&'static StoreOption, Vec<&'static str>)> {
    let mut all: Vec<(&StoreOption, Vec<&str>)> = Vec::new();
    for store in stores() {
        for option in options_of(store) {
            match all.iter_mut().find(|(known, _)| known.key == option.key) {
                Some((_, schemes)) => schemes.push(store.scheme),
                None => all.push((option, vec![store.scheme])),
            }
        }
    }
    all
}

fn message(text: String) -> Message {
    Message::Message(text)
}

/// Adds the rules that `options` are those of the store of `uri`.
pub(crate) fn add_rules(mount: &mut Schema) {
    let mut add = |rule| validate(mount, rule).expect("a rule is JSON");
    for store in stores() {
        let scheme = store.scheme;
        let names: Vec<_> = options_of(store).map(|o| option_name(o.key)).collect();
        let foreign = all_options().into_iter();
        let foreign =
            foreign.filter(|(option, schemes)| !schemes.contains(&scheme) && !is_untyped(option));
        let foreign =
            foreign.map(|(option, _)| format!("has(self.options.{})", option_name(option.key)));
        let foreign = foreign.collect::<Vec<_>>().join(" || ");
        let rule =
            format!("!has(self.options) || !self.uri.startsWith('{scheme}://') || !({foreign})");
        add(Rule::new(rule).message(message(format!(
            "supported options of {scheme}:// are {}",
            names.join(", ")
        ))));
    }
}

/// The schema of the URI of a store.
pub(crate) fn uri(_: &mut SchemaGenerator) -> Schema {
    uri_or(None)
}

/// The schema of the URI of a mount, which need not have a store.
pub(crate) fn mount_uri(_: &mut SchemaGenerator) -> Schema {
    uri_or(Some(MountSpec::SCRATCH))
}

fn uri_or(other: Option<&'static str>) -> Schema {
    let (mut patterns, mut forms) = (Vec::new(), Vec::new());
    for store in stores() {
        let authority = store.authority.map(Authority::pattern);
        let authority = authority.unwrap_or_default();
        patterns.push(format!("{}://{authority}", store.scheme));
        forms.push(store.uri);
    }
    let mut rule = format!("self.matches('^({})(/[^?]*)?$')", patterns.join("|"));
    if let Some(other) = other {
        rule = format!("self == '{other}' || {rule}");
        forms.push(other);
    }
    let message = format!("must be {}, without user, password and '?'", one_of(forms));
    let mut schema = schema::text(1280, &rule, &message);
    let stays_inside = Rule::new("!self.matches('^(pvc|hf)://.*(//|/[.][.]?(/|$))')")
        .message("must have no empty name, . or .. in its path");
    validate(&mut schema, stays_inside).expect("a rule is JSON");
    schema
}

/// The schema of the options of a mount.
pub(crate) fn options(_: &mut SchemaGenerator) -> Schema {
    let options = all_options().into_iter().map(|(option, schemes)| {
        let mut schema = values(option);
        schema.insert(
            "description".to_owned(),
            Value::String(explained(option, &schemes)),
        );
        (option_name(option.key), schema.to_value())
    });
    let options: Map<String, Value> = options.collect();
    json_schema!({"type": "object", "properties": options})
}

/// The schema of the values of an option.
fn values(option: &StoreOption) -> Schema {
    let text =
        |pattern: &str, remedy| schema::text(1024, &format!("self.matches('{pattern}')"), remedy);
    match option.value {
        ValueType::Text => text(
            "^[A-Za-z0-9._-]+$",
            "must be letters, digits, '.', '_' and '-'",
        ),
        ValueType::Resource => text(
            "^[A-Za-z0-9._:/@+=,-]+$",
            "must be the name of a cloud resource",
        ),
        ValueType::Url => text(
            "^https?://[^@?#]+$",
            "must be http://host:port or https://host:port, without user and query",
        ),
        ValueType::Path => text("^/", "must be an absolute path"),
        ValueType::Duration => schema::text(
            1024,
            &crate::duration::rule(),
            "must be a duration such as 500ms, 10s or 2m",
        ),
        ValueType::Boolean if is_untyped(option) => {
            json_schema!({"x-kubernetes-preserve-unknown-fields": true})
        }
        ValueType::Number(least, most) if QUOTABLE.contains(&option.key) => json_schema!({
            "anyOf": [{"type": "integer"}, {"type": "string"}],
            "minimum": least,
            "maximum": most,
            "pattern": "^[0-9]{1,7}$",
            "x-kubernetes-int-or-string": true,
        }),
        ValueType::Boolean => json_schema!({"type": "boolean"}),
        ValueType::Number(least, most) => {
            json_schema!({"type": "integer", "format": "int64", "minimum": least, "maximum": most})
        }
        // As `defaultMode` of volumes.
        ValueType::Mode => json_schema!({"type": "integer", "minimum": 0, "maximum": 0o777}),
        ValueType::Quotas | ValueType::Events | ValueType::Form(_) => {
            json_schema!({"type": "string"})
        }
        ValueType::OneOf(words) => json_schema!({"type": "string", "enum": words}),
    }
}

/// What `kubectl explain` shows of an option.
fn explained(option: &StoreOption, schemes: &[&str]) -> String {
    let only = if schemes.len() == stores().count() {
        String::new()
    } else {
        format!(
            " Only for {}.",
            one_of(schemes.iter().copied()).replace(" or ", " and ")
        )
    };
    let default = match option.default {
        DefaultValue::Value(value) => format!(" Defaults to `{value}`."),
        DefaultValue::Described(_) => String::new(),
    };
    format!("{}.{default}{only}", option.help)
}

/// What `kubectl explain` shows of the URI.
pub(crate) fn uri_description() -> String {
    let forms: Vec<_> = stores().map(|store| format!("`{}`", store.uri)).collect();
    format!(
        "URI of the under store: {}. The prefix is not URL-decoded. After a change, pods read the \
         previous store until the new one is mounted; the cached files of the previous store are \
         then dropped, unless it becomes `secondary`. `\"scratch:\"` has no store: its files exist only on the workers, and \
         are deleted with the mount.",
        one_of(forms.iter().map(String::as_str))
    )
}

/// What `kubectl explain` shows of the Secret.
pub(crate) fn secret_description() -> String {
    let stores = stores().filter(|store| !store.credentials.is_empty());
    let keys =
        stores.map(|store| format!("for {}: {}", store.scheme, store.describe_credentials()));
    format!(
        "Secret with the credentials, in the namespace of the Dataset. Its keys are, {}. Changes of \
         the Secret take effect without a restart.",
        keys.collect::<Vec<_>>().join("; ")
    )
}
