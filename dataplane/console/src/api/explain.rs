//! Why a file, or the volumes of a pod, are as fast or slow as they are.

use super::{
    Result,
    snapshot::{Detail, Snapshot},
};
use crate::{
    query::{Query, encode},
    scope::{Cluster, Refusal, Scope},
    tables::format::{ago, percent, size},
    text::shown,
    views::{Explained, Place},
};
use forebay_proto::v1::{ExplainRequest, Traffic, activity_response::WorkerActivity, explanation};
use forebay_types::mount_option::{WRITE, WRITE_OFF};
use http::StatusCode;

/// The first Linux with FUSE passthrough.
const PASSTHROUGH_SINCE: [u32; 2] = [6, 9];

pub(crate) async fn explain(scope: &Scope, query: &Query) -> Result<Explained> {
    if !query.bytes("pod").is_empty() {
        return pod(scope, &query.text("pod")).await;
    }
    let path = scope.path(query)?;
    let request = ExplainRequest { path: path.clone() };
    let (cluster, dataset) = scope.around(&path)?;
    let found = cluster.insight()?.explain(request).await;
    let found = found
        .map_err(|failed| cluster.shown_of(dataset, failed))?
        .into_inner();
    let uri = if cluster.hides_store_of(dataset) {
        "its store".to_owned()
    } else {
        shown(found.uri.as_bytes())
    };
    let what = if found.is_directory {
        "directory".to_owned()
    } else {
        size(found.size)
    };
    Ok(Explained {
        subject: shown(&path),
        id: encode(&path),
        summary: match found.compared_ns {
            _ if uri.is_empty() => what,
            0 => format!("{what}, in {uri}"),
            time_ns => format!("{what}, compared with {uri} {}", ago(time_ns)),
        },
        rule: shown(found.rule.as_bytes()),
        strict: shown(found.strict.as_bytes()),
        places: found
            .places
            .iter()
            .map(|it| place(it, found.size))
            .collect(),
        advice: shown(found.advice.as_bytes()),
    })
}

fn place(place: &explanation::Place, size: u64) -> Place {
    let share = match place.cached_bytes {
        0 => "not cached".to_owned(),
        bytes if bytes >= size => format!("{}, complete", place.medium),
        bytes => format!("{}, {} cached", place.medium, percent(bytes, size)),
    };
    let facts = [
        place.is_home.then_some("home"),
        Some(share.as_str()),
        place.is_pinned.then_some("pinned"),
    ];
    let colon = if place.obstacle.is_empty() { "" } else { ": " };
    let state = format!(
        "{}{colon}{}",
        facts.into_iter().flatten().collect::<Vec<_>>().join(", "),
        place.obstacle
    );
    Place {
        name: shown(place.worker.as_bytes()),
        state: shown(state.as_bytes()),
    }
}

/// `typed`: its name, or `NAMESPACE/NAME`.
async fn pod(scope: &Scope, typed: &str) -> Result<Explained> {
    let (namespace, name) = typed.split_once('/').unwrap_or((&scope.namespace, typed));
    let mut explained = Explained::default();
    let mut advice = None;
    for cluster in &scope.clusters {
        for dataset in &cluster.datasets {
            for pod in &dataset.pods {
                if pod.namespace != namespace || pod.name != name {
                    continue;
                }
                let one = [Cluster {
                    name: cluster.name.clone(),
                    leader: cluster.leader.clone(),
                    datasets: vec![dataset.clone()],
                    ..Cluster::default()
                }];
                let snapshot = Snapshot::complete(&one, Detail::Workers).await?.remove(0);
                let mut modes = snapshot.datasets[0]
                    .mounts
                    .iter()
                    .filter_map(|(mount, _)| mount.options.get(WRITE));
                let worker = snapshot
                    .activity
                    .workers
                    .iter()
                    .find(|worker| worker.node == pod.node);
                let (state, hint) = volume(
                    worker,
                    snapshot.datasets[0].traffic,
                    modes.any(|mode| mode != WRITE_OFF),
                );
                (explained.subject, explained.summary) =
                    (format!("pod/{name}"), format!("on node {}", pod.node));
                explained.places.push(Place {
                    name: pod.claim.clone(),
                    state: format!("Dataset {}; {state}", dataset.title()),
                });
                advice = advice.or(hint);
            }
        }
    }
    if explained.places.is_empty() {
        return Err(Refusal::new(
            StatusCode::NOT_FOUND,
            "no such pod mounts a Dataset that you may see: check its name and the namespace",
        ));
    }
    advice
        .unwrap_or("Nothing to do: its node has a worker, which caches what the pod reads.")
        .clone_into(&mut explained.advice);
    Ok(explained)
}

/// How a node serves a Dataset, and advice if that could be better. `all`: its traffic on all nodes.
fn volume(
    worker: Option<&WorkerActivity>,
    all: Traffic,
    is_writable: bool,
) -> (String, Option<&'static str>) {
    let Some(worker) = worker else {
        let advice = "Every byte crosses the network; run the pod on a node with a worker, or widen the node selector of the workers.";
        return ("the node has no worker".to_owned(), Some(advice));
    };
    let release = worker.facts.as_ref().map_or("", |facts| &facts.kernel);
    let version = release
        .split(|c: char| !c.is_ascii_digit())
        .take(2)
        .filter_map(|number| number.parse::<u32>().ok());
    let is_old = !release.is_empty() && version.lt(PASSTHROUGH_SINCE);
    let passthrough = match shown(release.as_bytes()) {
        release if release.is_empty() => "it does not answer".to_owned(),
        release if is_old => format!("no passthrough in Linux {release}"),
        _ if is_writable => "passthrough only for read-only volumes".to_owned(),
        release => format!("passthrough with Linux {release}"),
    };
    let bytes @ [node, peers, store] = origins(worker.traffic.unwrap_or_default(), all);
    let [of_node, of_peers, of_store] =
        bytes.map(|part| percent(part, node.saturating_add(peers).saturating_add(store)));
    let advice = if bytes == [0; 3] {
        Some("The node has read nothing of it yet; ask again when the pod reads.")
    } else if store >= node.max(peers) {
        Some(
            "Most bytes come from the store; warm the Dataset up, and see 'usage' for what a larger cache would give.",
        )
    } else if peers > node {
        Some(
            "Most bytes come from other nodes; if the files are read often, warm them up on every node.",
        )
    } else {
        is_old.then_some(
            "The files are cached on its node; Linux 6.9 or later would read them faster.",
        )
    };
    (
        format!(
            "the node has a worker, {passthrough}; bytes from the node {of_node}, from peers {of_peers}, from the store {of_store}"
        ),
        advice,
    )
}

/// Where the bytes that a node has read came from: the node, peers, the store. What a peer had to fetch first counts for the store.
fn origins(own: Traffic, all: Traffic) -> [u64; 3] {
    let missed_by_peers = all
        .bytes_missed
        .saturating_sub(own.bytes_missed)
        .min(own.bytes_from_peers);
    let store = own
        .bytes_missed
        .saturating_add(missed_by_peers)
        .min(own.bytes_read);
    let peers = (own.bytes_from_peers - missed_by_peers).min(own.bytes_read - store);
    [own.bytes_read - store - peers, peers, store]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_fetched_for_a_reader_comes_from_the_store() {
        let read = |bytes_from_peers, bytes_missed| Traffic {
            bytes_read: 100,
            bytes_from_store: 500,
            bytes_from_peers,
            bytes_missed,
            ..Traffic::default()
        };
        assert_eq!(origins(read(0, 120), read(0, 120)), [0, 0, 100], "cold");
        assert_eq!(
            origins(read(50, 50), read(50, 100)),
            [0, 0, 100],
            "cold, with a peer"
        );
        assert_eq!(
            origins(read(50, 0), read(50, 0)),
            [50, 50, 0],
            "loaded before"
        );
    }

    #[test]
    fn only_a_dataset_that_was_read_cold_should_be_warmed_up() {
        let advice = |bytes_missed| {
            let traffic = Traffic {
                bytes_read: 100,
                bytes_missed,
                ..Traffic::default()
            };
            let worker = WorkerActivity {
                traffic: Some(traffic),
                ..WorkerActivity::default()
            };
            volume(Some(&worker), traffic, false).1
        };
        assert!(advice(100).unwrap().contains("warm the Dataset up"));
        assert_eq!(advice(0), None);
    }
}
