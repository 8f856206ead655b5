//! Reads the JSON in which stores describe their changes. Pure.
//!
//! The forms have different fields, so one type reads all of them, from queues and webhooks alike.

use super::{Delivery, Event, EventKind};
use crate::{
    error::{Error, Result},
    location::Location,
};
use bytes::Bytes;
use forebay_types::Code;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

/// Most events of a notification.
const MAX_EVENTS: usize = 10_000;

/// Longest key, in bytes.
const MAX_KEY: usize = 4_096;

/// The part of a store that a mount shows. Events about other parts are ignored.
#[derive(Clone, Debug)]
pub struct Scope {
    bucket: String,
    /// Empty or ending in `/`.
    prefix: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Notification {
    /// S3, MinIO and Ceph.
    #[serde(rename = "Records")]
    records: Option<Vec<Record>>,
    /// `s3:TestEvent`, when notifications are configured.
    #[serde(rename = "Event")]
    test: Option<String>,
    /// SNS: another notification, as text.
    #[serde(rename = "Message")]
    wrapped: Option<String>,
    /// EventBridge.
    detail: Option<Entity>,
    /// Event Grid, in its own schema and in that of CloudEvents.
    subject: Option<String>,
    data: Option<Blob>,
    #[serde(rename = "type", alias = "eventType", alias = "detail-type")]
    kind: String,
    /// Forebay's own form.
    changes: Option<Vec<PathChange>>,
    lost: bool,
    heartbeat: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    #[serde(default)]
    event_source: String,
    #[serde(default)]
    event_name: String,
    s3: Entity,
}

#[derive(Deserialize)]
struct Entity {
    bucket: Bucket,
    object: Object,
}

#[derive(Deserialize)]
struct Bucket {
    name: String,
}

#[derive(Deserialize)]
struct Object {
    key: String,
    #[serde(alias = "eTag")]
    etag: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Blob {
    e_tag: Option<String>,
    source_url: Option<String>,
    destination_url: Option<String>,
}

#[derive(Deserialize)]
struct PathChange {
    path: String,
    #[serde(default)]
    recursive: bool,
}

fn malformed(why: impl std::fmt::Display) -> Error {
    let text =
        format!("cannot read the notification: {why}: see docs/guides/events.md for its forms");
    Error::new(Code::InvalidArgument, text)
}

/// The error does not repeat the input, which anybody may have written.
fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| {
        let what = if error.is_data() {
            "a missing or wrong field"
        } else {
            "invalid JSON"
        };
        malformed(format!(
            "{what} at line {}, column {}",
            error.line(),
            error.column()
        ))
    })
}

impl Scope {
    /// Of the mount with this URI.
    pub fn of(uri: &str) -> Result<Scope> {
        Ok(Scope::at(&Location::parse(uri)?))
    }

    pub(crate) fn at(location: &Location) -> Scope {
        let mut prefix = location.prefix.clone();
        if location.store.authority.is_none() {
            let names = location.prefix.split('/').filter(|name| !name.is_empty());
            prefix = names.flat_map(|name| [name, "/"]).collect();
        }
        let bucket = location.authority.clone();
        Scope { bucket, prefix }
    }

    /// Reads a notification, or an array of them.
    pub fn read(&self, body: &[u8]) -> Result<Delivery> {
        let notifications = if body.trim_ascii_start().starts_with(b"[") {
            let too_many = parse::<Vec<serde::de::IgnoredAny>>(body)?.len() > MAX_EVENTS;
            if too_many {
                return Err(too_many_events());
            }
            parse(body)?
        } else {
            vec![parse::<Notification>(body)?]
        };
        let mut delivery = Delivery::default();
        for mut notification in notifications {
            if let Some(wrapped) = notification.wrapped.take() {
                notification = parse(wrapped.as_bytes())?;
            }
            self.add_notification(&notification, &mut delivery)?;
        }
        if delivery.events.len() > MAX_EVENTS {
            return Err(too_many_events());
        }
        Ok(delivery)
    }

    /// Adds a message of a queue. One that cannot be read is acknowledged, too, or it would return for ever.
    pub(crate) fn add_message(&self, body: &[u8], receipt: String, delivery: &mut Delivery) {
        delivery.receipts.push(receipt);
        match self.read(body) {
            Ok(message) => {
                delivery.events.extend(message.events);
                delivery.has_gap |= message.has_gap;
                delivery.malformed += message.malformed;
            }
            Err(error) => {
                tracing::debug!(%error, "ignoring a message of a queue");
                delivery.malformed += 1;
            }
        }
    }

    /// Adds an event about a key of the whole bucket, if the mount shows it.
    pub(crate) fn add(&self, bucket: &str, key: &[u8], kind: EventKind, delivery: &mut Delivery) {
        let prefix = self.prefix.as_bytes();
        if bucket != self.bucket {
            return;
        }
        match key.strip_prefix(prefix) {
            Some(key) if key.len() > MAX_KEY => delivery.malformed += 1,
            Some(key) if !key.is_empty() => {
                let key = Bytes::copy_from_slice(key);
                delivery.events.push(Event { key, kind });
            }
            _ => {
                let is_above = key.is_empty() || prefix.starts_with(&[key, b"/"].concat());
                delivery.has_gap |= is_above && kind == EventKind::Tree;
            }
        }
    }

    fn add_notification(&self, notification: &Notification, delivery: &mut Delivery) -> Result<()> {
        let Notification {
            kind,
            lost,
            heartbeat,
            ..
        } = notification;
        delivery.has_gap |= lost;
        delivery.has_heartbeat |= heartbeat;
        if let Some(records) = &notification.records {
            for record in records {
                self.add_object(
                    &record.event_source,
                    &record.event_name,
                    &record.s3,
                    delivery,
                );
            }
        } else if let Some(entity) = &notification.detail {
            self.add_object("", kind, entity, delivery);
        } else if let Some(subject) = &notification.subject {
            self.add_blob(
                kind,
                subject,
                notification.data.as_ref().unwrap_or(&Blob::default()),
                delivery,
            );
        } else if let Some(changes) = &notification.changes {
            for PathChange { path, recursive } in changes {
                let kind = if *recursive {
                    EventKind::Tree
                } else {
                    EventKind::Changed
                };
                self.add(
                    &self.bucket,
                    path.trim_matches('/').as_bytes(),
                    kind,
                    delivery,
                );
            }
        } else if !(*lost || *heartbeat || notification.test.is_some()) {
            return Err(malformed(
                "it has none of the fields Records, detail, subject and changes",
            ));
        }
        Ok(())
    }

    fn add_object(&self, sender: &str, name: &str, entity: &Entity, delivery: &mut Delivery) {
        let Entity { bucket, object } = entity;
        let kind = if name.contains("ObjectAccessed") {
            return;
        } else if name.contains("ObjectCreated") || name == "Object Created" {
            EventKind::written(object.etag.as_deref().unwrap_or_default())
        } else {
            // Not `Removed`: the deletion of a delete marker restores an object.
            EventKind::Changed
        };
        let raw = object.key.as_bytes();
        let decoded: Vec<u8> = percent_decode_str(&object.key.replace('+', " ")).collect();
        // Whether other senders encode keys is not known, and a wrong hint only costs a request.
        let keys: &[&[u8]] = match sender {
            "aws:s3" | "minio:s3" => &[&decoded],
            _ if sender == "ceph:s3" || decoded == raw => &[raw],
            _ => &[raw, &decoded],
        };
        for key in keys {
            self.add(&bucket.name, key, kind.clone(), delivery);
        }
    }

    fn add_blob(&self, name: &str, subject: &str, blob: &Blob, delivery: &mut Delivery) {
        let kind = match name.trim_start_matches("Microsoft.Storage.") {
            "BlobCreated" => EventKind::written(blob.e_tag.as_deref().unwrap_or_default()),
            "BlobDeleted" => EventKind::Removed,
            "DirectoryRenamed" | "DirectoryDeleted" => EventKind::Tree,
            _ => EventKind::Changed,
        };
        if let (Some(source), Some(destination)) = (&blob.source_url, &blob.destination_url) {
            for url in [source, destination] {
                if let [_, _, _, container, key] = url.splitn(5, '/').collect::<Vec<_>>()[..] {
                    let key: Vec<u8> = percent_decode_str(key).collect();
                    self.add(container, &key, kind.clone(), delivery);
                }
            }
        } else if let Some(path) = subject.strip_prefix("/blobServices/default/containers/")
            && let Some((container, key)) = path.split_once("/blobs/")
        {
            self.add(container, key.as_bytes(), kind, delivery);
        }
    }
}

fn too_many_events() -> Error {
    malformed(format!("it has more than {MAX_EVENTS} events"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// The events for a mount of `b/in`, as text.
    fn read(body: &Value) -> Vec<String> {
        let delivery = Scope::of("s3://b/in")
            .unwrap()
            .read(body.to_string().as_bytes());
        let events = delivery.unwrap().events.into_iter();
        events
            .map(|Event { key, kind }| format!("{} {kind:?}", key.escape_ascii()))
            .collect()
    }

    fn record(source: &str, name: &str, bucket: &str, key: &str) -> Value {
        let s3 = json!({"bucket": {"name": bucket}, "object": {"key": key, "eTag": "e"}});
        json!({"Records": [{"eventSource": source, "eventName": name, "s3": s3}]})
    }

    #[test]
    fn keys_are_decoded_as_their_sender_encodes_them() {
        let put = |source, key| read(&record(source, "ObjectCreated:Put", "b", key));
        assert_eq!(put("aws:s3", "in/a+b%2B"), [r#"a b+ Written("e")"#]);
        assert_eq!(put("minio:s3", "in%2Fa+b"), [r#"a b Written("e")"#]);
        assert_eq!(put("ceph:s3", "in/a+b%2B"), [r#"a+b%2B Written("e")"#]);
        assert_eq!(
            put("other", "in/a+b"),
            [r#"a+b Written("e")"#, r#"a b Written("e")"#]
        );
    }

    #[test]
    fn sns_and_eventbridge_are_unwrapped_and_a_deletion_has_no_etag() {
        let inner = record("aws:s3", "ObjectRemoved:DeleteMarkerCreated", "b", "in/a");
        let sns = json!({"Type": "Notification", "Subject": "S3", "Message": inner.to_string()});
        assert_eq!(read(&sns), ["a Changed"]);
        let detail = json!({"bucket": {"name": "b"}, "object": {"key": "in/a", "etag": "e"}});
        let bridge = json!({"detail-type": "Object Created", "source": "aws.s3", "detail": detail});
        assert_eq!(read(&bridge), [r#"a Written("e")"#]);
    }

    #[test]
    fn tests_reads_and_other_places_are_no_events() {
        for body in [
            json!({"Service": "Amazon S3", "Event": "s3:TestEvent"}),
            record("minio:s3", "s3:ObjectAccessed:Head", "b", "in/a"),
            record("aws:s3", "ObjectCreated:Put", "other", "in/a"),
            record("aws:s3", "ObjectCreated:Put", "b", "inner/a"),
        ] {
            assert!(read(&body).is_empty(), "{body}");
        }
    }

    #[test]
    fn event_grid_is_read_in_both_schemas() {
        let subject = "/blobServices/default/containers/b/blobs/in/blobs/a";
        let kind = "Microsoft.Storage.BlobCreated";
        let created = json!([{"eventType": kind, "subject": subject, "data": {"eTag": "\"0x1\""}}]);
        assert_eq!(read(&created), [r#"blobs/a Written("0x1")"#]);
        let urls =
            json!({"sourceUrl": "https://h/b/in/x%20y", "destinationUrl": "https://h/b/in/z"});
        let kind = "Microsoft.Storage.DirectoryRenamed";
        let renamed = json!({"specversion": "1.0", "type": kind, "subject": subject, "data": urls});
        assert_eq!(read(&renamed), ["x y Tree", "z Tree"]);
    }

    #[test]
    fn a_tree_that_contains_the_mount_is_a_gap() {
        for uri in ["hdfs://host/a/b", "file:///a/b"] {
            let outcome = |path| {
                let body = json!({"changes": [{"path": path, "recursive": true}]}).to_string();
                let delivery = Scope::of(uri).unwrap().read(body.as_bytes()).unwrap();
                (delivery.has_gap, delivery.events.len())
            };
            assert_eq!(["/", "/a", "/a/b/"].map(outcome), [(true, 0); 3]);
            assert_eq!(["/a/bc", "/a/b/c"].map(outcome), [(false, 0), (false, 1)]);
        }
    }

    #[test]
    fn a_malformed_message_is_counted_and_acknowledged() {
        let many = json!({"changes": vec![json!({"path": "a"}); MAX_EVENTS + 1]}).to_string();
        let long = json!({"changes": [{"path": "a".repeat(MAX_KEY + 1)}]}).to_string();
        let deep = "[".repeat(100_000);
        for body in [
            "",
            "{}",
            "7",
            r#"{"Records":[{}]}"#,
            r#"{"Message":"x"}"#,
            &many,
            &long,
            &deep,
        ] {
            let mut delivery = Delivery::default();
            Scope::of("s3://b")
                .unwrap()
                .add_message(body.as_bytes(), "r".into(), &mut delivery);
            let Delivery {
                events,
                malformed,
                receipts,
                ..
            } = delivery;
            assert_eq!((events.len(), malformed, receipts.len()), (0, 1, 1));
        }
    }
}
