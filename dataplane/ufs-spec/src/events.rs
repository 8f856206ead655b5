//! The option `events`: where a mount learns that its store has changed.

use crate::one_of;
use forebay_types::{MountSpec, mount_option::EVENTS};
use std::{fmt, str::FromStr};

/// Longest URL, subscription or prefix, in bytes.
const MAX_LENGTH: usize = 512;

/// The prefix of `events=feed`.
const DEFAULT_FEED: &str = "_forebay/changes";

/// The form of each source, and the schemes of the stores that can have it.
const FORMS: [(&str, &[&str]); 6] = [
    ("sqs:QUEUE_URL", &["s3"]),
    ("pubsub:projects/P/subscriptions/S", &["gs"]),
    ("azure_queue:URL", &["az"]),
    ("inotify", &["file"]),
    ("webhook", &["s3", "gs", "az", "hdfs", "file", "pvc"]),
    ("feed:PREFIX", &["s3", "gs", "az", "hdfs", "file", "pvc"]),
];

/// A value of [`EVENTS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventSource {
    /// The URL of a queue.
    Sqs(String),
    /// `projects/P/subscriptions/S`, or a URL that ends with it.
    PubSub(String),
    /// The URL of a queue.
    AzureQueue(String),
    Webhook,
    Inotify,
    /// The directory of the change log, relative to the mount's URI and without a final `/`.
    Feed(String),
}

impl EventSource {
    /// The source of a mount, if it has a valid one.
    pub fn of<C>(mount: &MountSpec<C>) -> Option<EventSource> {
        mount.options.get(EVENTS)?.parse().ok()
    }

    /// Reads a value for the store with this scheme. The error omits the value, which may hold a secret.
    pub fn for_store(scheme: &str, text: &str) -> Result<EventSource, String> {
        let forms = FORMS.iter().filter(|(_, stores)| stores.contains(&scheme));
        let forms = forms.map(|(form, _)| *form);
        let why = match text.parse::<EventSource>() {
            Ok(source) if forms.clone().any(|form| form.starts_with(source.kind())) => {
                return Ok(source);
            }
            Ok(source) => format!("{} does not report changes of {scheme}://", source.kind()),
            Err(why) => why.to_owned(),
        };
        Err(format!(
            "invalid option events: {why}: use {}",
            one_of(forms)
        ))
    }

    /// The word before the colon.
    pub fn kind(&self) -> &'static str {
        match self {
            EventSource::Sqs(_) => "sqs",
            EventSource::PubSub(_) => "pubsub",
            EventSource::AzureQueue(_) => "azure_queue",
            EventSource::Webhook => "webhook",
            EventSource::Inotify => "inotify",
            EventSource::Feed(_) => "feed",
        }
    }
}

impl fmt::Display for EventSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EventSource::Webhook | EventSource::Inotify => f.write_str(self.kind()),
            EventSource::Sqs(place)
            | EventSource::PubSub(place)
            | EventSource::AzureQueue(place)
            | EventSource::Feed(place) => write!(f, "{}:{place}", self.kind()),
        }
    }
}

impl FromStr for EventSource {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<EventSource, &'static str> {
        let (kind, place) = text.split_once(':').unwrap_or((text, ""));
        let kind = kind.trim().replace(['_', '-'], "").to_ascii_lowercase();
        let place = place.trim().trim_matches('/');
        if place.len() > MAX_LENGTH {
            return Err("it is longer than 512 bytes");
        }
        match (kind.as_str(), place) {
            ("sqs", url) => queue_url(url).map(EventSource::Sqs),
            ("azurequeue", url) => queue_url(url).map(EventSource::AzureQueue),
            ("pubsub", name) => subscription(name).map(EventSource::PubSub),
            ("webhook", "") => Ok(EventSource::Webhook),
            ("inotify", "") => Ok(EventSource::Inotify),
            ("webhook" | "inotify", _) => Err("nothing may follow the name of this source"),
            ("feed", "") => Ok(EventSource::Feed(DEFAULT_FEED.to_owned())),
            ("feed", prefix) if is_plain_path(prefix, "._-") => {
                Ok(EventSource::Feed(prefix.to_owned()))
            }
            ("feed", _) => Err("the prefix must be a path of letters, digits, '.', '_' and '-'"),
            _ => Err("unknown source"),
        }
    }
}

fn is_plain_path(path: &str, punctuation: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    path.split('/').all(|name| {
        !matches!(name, "" | "." | "..") && name.len() <= 255 && name.chars().all(is_plain)
    })
}

fn queue_url(url: &str) -> Result<String, &'static str> {
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    match rest.and_then(|rest| rest.split_once('/')) {
        Some((host, path)) if is_plain_path(host, "._-:[]") && is_plain_path(path, "._-~+:%") => {
            Ok(url.to_owned())
        }
        _ => Err("the queue needs a URL such as https://HOST/PATH, without user or query"),
    }
}

fn subscription(text: &str) -> Result<String, &'static str> {
    let name = match text.split_once("/v1/") {
        Some((_, name)) if queue_url(text).is_ok() => name,
        _ => text,
    };
    match name.split('/').collect::<Vec<_>>()[..] {
        ["projects", _, "subscriptions", _] if is_plain_path(name, "._-~+:%") => {
            Ok(text.to_owned())
        }
        _ => Err("the subscription needs its full name"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_read_as_people_type_them() {
        for (scheme, typed, usual) in [
            ("s3", "SQS: https://h:1/12/q/", "sqs:https://h:1/12/q"),
            ("az", "azureQueue:http://h/a/q", "azure_queue:http://h/a/q"),
            (
                "gs",
                "pubsub:/projects/p/subscriptions/s",
                "pubsub:projects/p/subscriptions/s",
            ),
            ("hdfs", " Webhook ", "webhook"),
            ("file", "feed", "feed:_forebay/changes"),
            ("s3", "feed:/log/", "feed:log"),
        ] {
            let source = EventSource::for_store(scheme, typed).unwrap();
            assert_eq!(source.to_string(), usual);
            assert_eq!(usual.parse(), Ok(source));
        }
    }

    #[test]
    fn a_refusal_names_the_sources_of_the_store_and_no_secret() {
        for typed in [
            "kafka",
            "inotify",
            "sqs:queue",
            "sqs:https://user:secret@h/q",
            "sqs:https://h/q?sig=secret",
            "webhook:secret",
            "feed:../x",
            "feed:a//b",
        ] {
            let why = EventSource::for_store("s3", typed).unwrap_err();
            assert!(
                why.ends_with("use sqs:QUEUE_URL, webhook or feed:PREFIX"),
                "{why}"
            );
            assert!(!why.contains("secret"), "{why}");
        }
    }
}
