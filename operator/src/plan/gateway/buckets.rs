//! The buckets of each namespace: its claims, and the buckets of S3 that these reach.

use crate::plan::{
    dataset::{mount::Table, volume},
    name::{Key, dataset_of, root},
};
use forebay_proto::v1::gateway_access::Window;
use forebay_types::Ticket;
use k8s_openapi::api::core::v1::PersistentVolume;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What the gateways of a cluster serve.
#[derive(Debug, Default)]
pub struct Buckets {
    /// By namespace. One whose claims are all isolated has none.
    pub windows: BTreeMap<String, Vec<Window>>,
    pub tickets: Vec<Ticket>,
}

/// The namespaces that have a bound claim of these volumes.
pub fn tenants(volumes: &[Arc<PersistentVolume>]) -> BTreeSet<String> {
    bound(volumes).map(|(claim, _)| claim.namespace).collect()
}

/// `is_shared` tells whether a Dataset exists and is not isolated.
pub fn plan(
    volumes: &[Arc<PersistentVolume>],
    table: &Table,
    is_shared: impl Fn(&Key) -> bool,
) -> Buckets {
    let mut claims = BTreeMap::<String, BTreeMap<String, Ticket>>::new();
    for (claim, ticket) in bound(volumes) {
        let of_namespace = claims.entry(claim.namespace).or_default();
        of_namespace.insert(claim.name, ticket);
    }
    let mut buckets = Buckets::default();
    for (namespace, claims) in claims {
        let mut windows = Vec::new();
        let mut all_aliases = Vec::new();
        for (name, ticket) in &claims {
            let Some(dataset) = dataset_of(&ticket.path).filter(&is_shared) else {
                continue;
            };
            windows.push(Window {
                bucket: name.clone(),
                prefix: String::new(),
                path: ticket.path.clone(),
                writable: ticket.writable,
            });
            all_aliases.extend(aliases(ticket, &dataset, table));
            buckets.tickets.push(ticket.clone());
        }
        all_aliases.retain(|alias| !claims.contains_key(&alias.bucket));
        windows.extend(distinct(all_aliases));
        buckets.windows.insert(namespace, windows);
    }
    buckets
}

/// A volume that is only reserved for a claim's name proves nothing about the claim of that name.
fn bound(volumes: &[Arc<PersistentVolume>]) -> impl Iterator<Item = (Key, Ticket)> {
    let is_bound = |volume: &&Arc<PersistentVolume>| {
        volume.status.as_ref().and_then(|s| s.phase.as_deref()) == Some("Bound")
    };
    let bound = volumes.iter().filter(is_bound);
    let bound = bound.filter(|volume| volume::access_ended(volume).is_none());
    bound.filter_map(|volume| volume::ticket(volume))
}

/// What a claim shows of buckets of S3, under their own names and keys.
fn aliases(ticket: &Ticket, dataset: &Key, table: &Table) -> Vec<Window> {
    let root = root(dataset);
    let mounts = table.range(root.clone()..);
    let mounts = mounts.take_while(|(path, _)| path.starts_with(&root));
    // Of the mounts that contain the claim's directory, the innermost hides the others.
    let outer = mounts.clone();
    let outer = outer.filter(|(path, _)| ticket.is_below(path.as_bytes()));
    let inner = mounts.filter(|(path, _)| **path != ticket.path && ticket.covers(path.as_bytes()));
    let outer = outer.last().map(|(mount, row)| (mount, row, &ticket.path));
    let inner = inner.map(|(mount, row)| (mount, row, mount));
    let windows = outer
        .into_iter()
        .chain(inner)
        .filter_map(|(mount, row, path)| {
            let location = row.uri.strip_prefix("s3://")?;
            let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
            let names = prefix.split('/').chain(path[mount.len()..].split('/'));
            let names = names.filter(|name| !name.is_empty());
            Some(Window {
                bucket: bucket.to_owned(),
                prefix: names.flat_map(|name| [name, "/"]).collect(),
                path: path.clone(),
                writable: ticket.writable,
            })
        });
    windows.collect()
}

/// One window for each prefix, a writable one if there is any. The innermost window decides about a
/// key, so one is dropped if the window around it shows the same files with at least its rights.
fn distinct(mut windows: Vec<Window>) -> Vec<Window> {
    windows.sort_by_cached_key(|w| (w.bucket.clone(), w.prefix.clone(), !w.writable));
    windows.dedup_by(|a, b| a.bucket == b.bucket && a.prefix == b.prefix);
    let mut kept: Vec<Window> = Vec::new();
    // Positions in `kept` of the windows around the current one, from the outside.
    let mut around: Vec<usize> = Vec::new();
    for window in windows {
        around.retain(|&n| {
            kept[n].bucket == window.bucket && window.prefix.starts_with(&kept[n].prefix)
        });
        if !around.last().is_some_and(|&n| includes(&kept[n], &window)) {
            around.push(kept.len());
            kept.push(window);
        }
    }
    kept
}

fn includes(outer: &Window, inner: &Window) -> bool {
    let below = inner.prefix[outer.prefix.len()..].trim_end_matches('/');
    (outer.writable || !inner.writable) && inner.path == format!("{}/{below}", outer.path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::dataset::mount::Row;
    use forebay_types::SyncPolicy;
    use serde_json::json;

    /// `NAMESPACE/CLAIM DIRECTORY MODE [PHASE]`.
    fn volume(text: &str) -> Arc<PersistentVolume> {
        let words: Vec<&str> = text.split(' ').collect();
        let (namespace, name) = words[0].split_once('/').unwrap();
        let attributes = json!({"path": words[1], "writable": (words[2] == "rw").to_string()});
        let volume = json!({
            "spec": {
                "claimRef": {"namespace": namespace, "name": name},
                "csi": {"driver": "d", "volumeHandle": words[0], "volumeAttributes": attributes},
            },
            "status": {"phase": words.get(3).unwrap_or(&"Bound")},
        });
        Arc::new(serde_json::from_value(volume).unwrap())
    }

    fn planned(claims: &[&str]) -> Buckets {
        let mounts = [
            ("/ml/db", "s3://lake/db"),
            ("/ml/db-2", "s3://lake/other/"),
            ("/ml/db/hdfs", "hdfs://namenode/x"),
            ("/ml/db/models/llama", "s3://models"),
            ("/ml/gcs", "gs://lake"),
            ("/ml/private", "s3://private"),
        ];
        let table = mounts.map(|(path, uri)| {
            let row = Row {
                uri: uri.to_owned(),
                options: BTreeMap::new(),
                sync: SyncPolicy::Auto,
                credentials: None,
                uses_former_secondary: false,
                is_spreading: false,
            };
            (path.to_owned(), row)
        });
        let volumes: Vec<_> = claims.iter().copied().map(volume).collect();
        plan(&volumes, &table.into(), |dataset| dataset.name != "private")
    }

    #[test]
    fn claims_are_buckets_and_so_is_what_they_reach_of_s3() {
        let cases: [(&[&str], &[&str]); 11] = [
            (&["a/c /ml/gcs ro"], &["a c: /ml/gcs ro"]),
            (&["a/c /ml/db/hdfs/x ro"], &["a c: /ml/db/hdfs/x ro"]),
            (
                &["a/c /ml/gcs ro Available", "a/d /ml/gcs ro Released"],
                &[],
            ),
            (
                &["a/c /ml/db rw"],
                &[
                    "a c: /ml/db rw",
                    "a lake:db/ /ml/db rw",
                    "a models: /ml/db/models/llama rw",
                ],
            ),
            (
                &["a/c /ml/db/p ro", "b/c /ml/db-2 rw"],
                &[
                    "a c: /ml/db/p ro",
                    "a lake:db/p/ /ml/db/p ro",
                    "b c: /ml/db-2 rw",
                    "b lake:other/ /ml/db-2 rw",
                ],
            ),
            (
                &["a/c /ml/db/models/llama/v2 ro"],
                &[
                    "a c: /ml/db/models/llama/v2 ro",
                    "a models:v2/ /ml/db/models/llama/v2 ro",
                ],
            ),
            // The name of a claim wins, even if that claim is not served.
            (&["a/lake /ml/db-2 ro"], &["a lake: /ml/db-2 ro"]),
            (
                &["a/c /ml/db-2 ro", "a/lake /ml/private ro"],
                &["a c: /ml/db-2 ro"],
            ),
            // A further claim takes no right away, and may add one.
            (
                &["a/c /ml/db-2 ro", "a/d /ml/db-2 rw"],
                &[
                    "a c: /ml/db-2 ro",
                    "a d: /ml/db-2 rw",
                    "a lake:other/ /ml/db-2 rw",
                ],
            ),
            (
                &["a/c /ml/db-2/p ro", "a/d /ml/db-2 rw"],
                &[
                    "a c: /ml/db-2/p ro",
                    "a d: /ml/db-2 rw",
                    "a lake:other/ /ml/db-2 rw",
                ],
            ),
            (
                &["a/c /ml/db-2/p rw", "a/d /ml/db-2 ro"],
                &[
                    "a c: /ml/db-2/p rw",
                    "a d: /ml/db-2 ro",
                    "a lake:other/ /ml/db-2 ro",
                    "a lake:other/p/ /ml/db-2/p rw",
                ],
            ),
        ];
        for (claims, expected) in cases {
            let buckets = planned(claims);
            let mut lines = Vec::new();
            for (namespace, windows) in &buckets.windows {
                for w in windows {
                    let mode = if w.writable { "rw" } else { "ro" };
                    let name = format!("{}:{}", w.bucket, w.prefix);
                    lines.push(format!("{namespace} {name} {} {mode}", w.path));
                    let allows =
                        |t: &Ticket| t.covers(w.path.as_bytes()) && (t.writable || !w.writable);
                    assert!(buckets.tickets.iter().any(allows), "{w:?}");
                }
            }
            assert_eq!(lines, expected, "{claims:?}");
        }
    }

    #[test]
    fn an_isolated_dataset_gives_neither_a_bucket_nor_a_ticket() {
        let buckets = planned(&["a/c /ml/private rw"]);
        assert_eq!(buckets.windows["a"], []);
        assert_eq!(buckets.tickets, []);
    }
}
