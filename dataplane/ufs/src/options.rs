//! The options of a mount, checked against the declaration of its under store.

use crate::error::{Error, Result};
use forebay_types::{Code, Quotas, mount_option::parse_mode};
use forebay_ufs_spec::{
    DefaultValue, EventSource, StoreOption, StoreSpec, ValueType,
    advice::{instead_of, nearest_option},
    one_of,
};
use std::{collections::BTreeMap, time::Duration};

/// The values of a mount's options, with defaults. Reading an option in another way than it is
/// declared is a bug and panics; a test opens every store.
#[derive(Debug)]
pub(crate) struct Options(BTreeMap<&'static str, Option<Value>>);

#[derive(Debug)]
enum Value {
    Text(String),
    Boolean(bool),
    Number(u32),
    Duration(Duration),
}

impl Options {
    /// Refuses options that the store does not have, and invalid values.
    pub(crate) fn parse(store: &StoreSpec, given: &BTreeMap<String, String>) -> Result<Options> {
        if let Some(key) = given.keys().find(|key| store.option(key).is_none()) {
            return Err(unknown(store, key));
        }
        let values = store.options.iter().map(|option| {
            let default = match option.default {
                DefaultValue::Value(text) => text,
                DefaultValue::Described(_) => "",
            };
            let text = given.get(option.key).map_or(default, String::as_str);
            Ok((option.key, Value::parse(store, option, text)?))
        });
        values.collect::<Result<_>>().map(Options)
    }

    /// Whether an option has a value.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.0[key].is_some()
    }

    pub(crate) fn text(&self, key: &str) -> Option<String> {
        match &self.0[key] {
            Some(Value::Text(text)) => Some(text.clone()),
            None => None,
            Some(other) => panic!("{key} is declared as {other:?}"),
        }
    }

    /// The URL or name of the queue in the option `events`. Each store has at most one kind of queue.
    pub(crate) fn queue(&self) -> Option<String> {
        match self
            .text(forebay_types::mount_option::EVENTS)?
            .parse()
            .ok()?
        {
            EventSource::Sqs(queue)
            | EventSource::PubSub(queue)
            | EventSource::AzureQueue(queue) => Some(queue),
            EventSource::Webhook | EventSource::Inotify | EventSource::Feed(_) => None,
        }
    }

    /// Names the service that the options select.
    pub(crate) fn service(&self, store: &StoreSpec) -> String {
        let known = ["endpoint", "account", "region"]
            .into_iter()
            .filter(|key| store.option(key).is_some());
        let chosen = known
            .filter_map(|key| self.text(key))
            .take(1)
            .collect::<String>();
        format!("{} {}", store.scheme, chosen.trim_end_matches('/'))
    }

    pub(crate) fn boolean(&self, key: &str) -> Option<bool> {
        match &self.0[key] {
            Some(Value::Boolean(is_set)) => Some(*is_set),
            None => None,
            other => panic!("{key} is declared as {other:?}"),
        }
    }

    pub(crate) fn number(&self, key: &str) -> u32 {
        match &self.0[key] {
            Some(Value::Number(number)) => *number,
            other => panic!("{key} is declared as {other:?}"),
        }
    }

    pub(crate) fn duration(&self, key: &str) -> Duration {
        match &self.0[key] {
            Some(Value::Duration(duration)) => *duration,
            other => panic!("{key} is declared as {other:?}"),
        }
    }
}

impl Value {
    /// `None`: the option is not set, and has no default value.
    fn parse(store: &StoreSpec, option: &StoreOption, text: &str) -> Result<Option<Value>> {
        let invalid = |remedy: &str| {
            let value = text.escape_debug();
            let key = option.key;
            let text = format!("invalid value '{value}' of option {key}: use {remedy}");
            Error::new(Code::InvalidArgument, text)
        };
        let value = match option.value {
            _ if text.is_empty() && matches!(option.default, DefaultValue::Described(_)) => None,
            ValueType::Text
            | ValueType::Resource
            | ValueType::Url
            | ValueType::Path
            | ValueType::Form(_) => Some(Value::Text(text.to_owned())),
            ValueType::OneOf(words) => {
                let known = words.contains(&text);
                let value = known.then(|| Value::Text(text.to_owned()));
                Some(value.ok_or_else(|| invalid(&one_of(words.iter().copied())))?)
            }
            ValueType::Boolean => {
                let is_set = text.parse().map_err(|_| invalid("true or false"))?;
                Some(Value::Boolean(is_set))
            }
            ValueType::Number(least, most) => {
                let number = text.parse().ok().filter(|n| (least..=most).contains(n));
                let number =
                    number.ok_or_else(|| invalid(&format!("a number from {least} to {most}")));
                Some(Value::Number(number?))
            }
            ValueType::Quotas => {
                let remedy = "a size such as 1TiB, DIRECTORY=SIZE, or several with commas";
                text.parse::<Quotas>().map_err(|_| invalid(remedy))?;
                Some(Value::Text(text.to_owned()))
            }
            ValueType::Events => {
                let source = EventSource::for_store(store.scheme, text);
                source.map_err(|why| Error::new(Code::InvalidArgument, why))?;
                Some(Value::Text(text.to_owned()))
            }
            ValueType::Mode => {
                let mode = parse_mode(text).ok_or_else(|| invalid("permissions such as 0755"))?;
                Some(Value::Number(mode.into()))
            }
            ValueType::Duration => {
                let duration = parse_duration(text);
                let duration = duration
                    .ok_or_else(|| invalid("a time such as 500ms, 10s, 2m, of at most a day"));
                Some(Value::Duration(duration?))
            }
        };
        Ok(value)
    }
}

fn unknown(store: &StoreSpec, key: &str) -> Error {
    let known = one_of(store.options.iter().map(|option| option.key));
    let nearest = || nearest_option(store, key).map(|nearest| format!("did you mean '{nearest}'?"));
    let advice = instead_of(key).map(str::to_owned).or_else(nearest);
    let advice = advice.unwrap_or_else(|| format!("use one of {known}"));
    let text = format!(
        "unknown option '{}' for {}: {advice}",
        key.escape_debug(),
        store.scheme
    );
    Error::new(Code::InvalidArgument, text)
}

/// A time of up to a day.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    let millis = u64::try_from(forebay_types::duration::parse(text)?.as_millis()).ok()?;
    (1..=86_400_000)
        .contains(&millis)
        .then(|| Duration::from_millis(millis))
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_ufs_spec::{local, s3};

    fn parse(store: &StoreSpec, pairs: &[(&str, &str)]) -> Result<Options> {
        let pairs = pairs.iter();
        let given = pairs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Options::parse(store, &given.collect())
    }

    #[test]
    fn values_are_given_or_defaults() {
        let given = [("anonymous", "true"), ("connections", "7"), ("region", "")];
        let options = parse(&s3::STORE, &given).unwrap();
        assert_eq!(options.boolean("anonymous"), Some(true));
        assert_eq!(options.boolean("path_style"), None);
        assert_eq!(options.number("connections"), 7);
        assert_eq!(options.number("retries"), 6);
        assert_eq!(options.duration("connect_timeout"), Duration::from_secs(5));
        assert_eq!(options.text("region"), None);
    }

    #[test]
    fn invalid_options_are_refused_with_a_remedy() {
        for (pair, expected) in [
            (
                ("regoin", "x"),
                "unknown option 'regoin' for s3: did you mean 'region'?",
            ),
            (
                ("account", "x"),
                "unknown option 'account' for s3: use one of endpoint, region,",
            ),
            (("path_style", "yes"), "use true or false"),
            (("connections", "0"), "from 1 to 10000"),
            (("connections", "many"), "'many'"),
            (("retries", ""), "from 0 to 100"),
            (("idle_timeout", "5"), "500ms"),
            (("idle_timeout", "0s"), "'0s'"),
            (("write", "yes"), "use off, through or back"),
            (("idle_timeout", "99999999999999999999s"), "500ms"),
        ] {
            let error = parse(&s3::STORE, &[pair]).unwrap_err();
            assert_eq!(error.code(), Code::InvalidArgument);
            assert!(error.message.contains(expected), "{error}");
        }
        let error = parse(&local::STORE, &[("region", "x")]).unwrap_err();
        assert!(
            error.message.contains("unknown option 'region' for file"),
            "{error}"
        );
    }
}
