//! The metrics of Datasets. Only the leader has them, and they start at 0 with its term.

use forebay_proto::v1::Traffic;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use std::{cmp::Reverse, collections::BTreeMap};

/// Datasets with series of their own.
const NAMED: usize = 200;
/// No Dataset and no mount can have this name.
const OTHERS: &str = "(others)";
/// The score of a Dataset loses one part in this many with each export.
const DECAY: u64 = 512;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelSet)]
struct Dataset {
    namespace: String,
    dataset: String,
}

#[derive(Clone, Default)]
pub(crate) struct DatasetMetrics {
    opens: Family<Dataset, Counter>,
    hits: Family<Dataset, Counter>,
    opened_bytes: Family<Dataset, Counter>,
    from_peers_bytes: Family<Dataset, Counter>,
    from_store_bytes: Family<Dataset, Counter>,
    store_gets: Family<Dataset, Counter>,
    store_heads: Family<Dataset, Counter>,
    store_lists: Family<Dataset, Counter>,
    store_writes: Family<Dataset, Counter>,
    read_bytes: Family<Dataset, Counter>,
    missed_bytes: Family<Dataset, Counter>,
    files: Family<Dataset, Gauge>,
    size_bytes: Family<Dataset, Gauge>,
    cached_bytes: Family<Dataset, Gauge>,
}

impl DatasetMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let r = registry.sub_registry_with_prefix("forebay_dataset");
        let help = "Bytes that programs have read; an open of a completely cached file counts with its size";
        r.register("read_bytes", help, self.read_bytes.clone());
        let help =
            "Bytes received from under stores for readers, with read-ahead and without loads";
        r.register("missed_bytes", help, self.missed_bytes.clone());
        let help = "Files opened";
        r.register("opens", help, self.opens.clone());
        let help = "Opened files that were completely cached on the node of the reader";
        r.register("hits", help, self.hits.clone());
        let help = "Sizes of the opened files";
        r.register("opened_bytes", help, self.opened_bytes.clone());
        let help = "Bytes that workers received from other workers";
        r.register("from_peers_bytes", help, self.from_peers_bytes.clone());
        let help = "Bytes received from under stores";
        r.register("from_store_bytes", help, self.from_store_bytes.clone());
        let help = "Reads sent to under stores";
        r.register("store_gets", help, self.store_gets.clone());
        let help = "Requests for the attributes of an object";
        r.register("store_heads", help, self.store_heads.clone());
        let help = "Requests for a page of a listing";
        r.register("store_lists", help, self.store_lists.clone());
        let help = "Changes sent to under stores";
        r.register("store_writes", help, self.store_writes.clone());
        let help = "Files, as far as they were listed";
        r.register("files", help, self.files.clone());
        let help = "Size of these files";
        r.register("size_bytes", help, self.size_bytes.clone());
        let help = "Bytes in the tiers of all workers, with every copy";
        r.register("cached_bytes", help, self.cached_bytes.clone());
    }

    /// In the order of [`Traffic::counts`].
    fn counters(&self) -> [&Family<Dataset, Counter>; 11] {
        [
            &self.opens,
            &self.hits,
            &self.opened_bytes,
            &self.from_peers_bytes,
            &self.from_store_bytes,
            &self.store_gets,
            &self.store_heads,
            &self.store_lists,
            &self.store_writes,
            &self.read_bytes,
            &self.missed_bytes,
        ]
    }

    fn gauges(&self) -> [&Family<Dataset, Gauge>; 3] {
        [&self.files, &self.size_bytes, &self.cached_bytes]
    }

    fn remove(&self, dataset: &Dataset) {
        for counter in self.counters() {
            counter.remove(dataset);
        }
        for gauge in self.gauges() {
            gauge.remove(dataset);
        }
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Figures {
    /// In this term.
    pub(super) traffic: Traffic,
    /// Files, their bytes, and cached bytes.
    pub(super) sizes: [u64; 3],
}

impl Figures {
    fn add(&mut self, other: Figures) {
        self.traffic += other.traffic;
        self.sizes = std::array::from_fn(|at| self.sizes[at].saturating_add(other.sizes[at]));
    }
}

/// Keeps the series of the busiest Datasets, as long as it lives.
pub(super) struct Exporter {
    metrics: DatasetMetrics,
    /// The traffic at the last export, and how busy the Dataset was lately.
    known: BTreeMap<Dataset, (Traffic, u64)>,
    exported: Vec<Dataset>,
}

impl Dataset {
    fn new(namespace: &str, name: &str) -> Dataset {
        Dataset {
            namespace: namespace.into(),
            dataset: name.into(),
        }
    }
}

impl Exporter {
    pub(super) fn new(metrics: DatasetMetrics) -> Exporter {
        Exporter {
            metrics,
            known: BTreeMap::new(),
            exported: Vec::new(),
        }
    }

    /// Takes the figures of all mounts by path. Without an operator, each mount stands for a Dataset.
    pub(super) fn export(
        &mut self,
        mounts: impl Iterator<Item = (String, Figures)>,
        has_operator: bool,
    ) {
        let mut datasets = BTreeMap::<Dataset, Figures>::new();
        for (path, figures) in mounts {
            let mut names = path.split('/').skip(1);
            let (namespace, name) = names
                .next()
                .zip(names.next())
                .filter(|_| has_operator)
                .unwrap_or(("", &path));
            datasets
                .entry(Dataset::new(namespace, name))
                .or_default()
                .add(figures);
        }
        let (before, mut ranked) = (std::mem::take(&mut self.known), Vec::new());
        for (dataset, figures) in datasets {
            let (old, score) = before.get(&dataset).copied().unwrap_or_default();
            let traffic = figures.traffic.since(&old);
            let score = (score - score / DECAY)
                .saturating_add(traffic.bytes_opened.max(traffic.bytes_from_store));
            self.known.insert(dataset.clone(), (figures.traffic, score));
            ranked.push((
                Reverse((score, figures.sizes[2])),
                dataset,
                Figures { traffic, ..figures },
            ));
        }
        ranked.sort_by_key(|(rank, ..)| *rank);
        let mut series = BTreeMap::<Dataset, Figures>::new();
        for (at, (_, dataset, figures)) in ranked.into_iter().enumerate() {
            series
                .entry(if at < NAMED {
                    dataset
                } else {
                    Dataset::new("", OTHERS)
                })
                .or_default()
                .add(figures);
        }
        for gone in self
            .exported
            .iter()
            .filter(|dataset| !series.contains_key(dataset))
        {
            self.metrics.remove(gone);
        }
        for (dataset, figures) in &series {
            for (counter, count) in self
                .metrics
                .counters()
                .into_iter()
                .zip(figures.traffic.counts())
            {
                counter.get_or_create(dataset).inc_by(count);
            }
            for (gauge, size) in self.metrics.gauges().into_iter().zip(figures.sizes) {
                gauge.get_or_create(dataset).set(size as i64);
            }
        }
        self.exported = series.into_keys().collect();
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        self.export(std::iter::empty(), false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_datasets_are_named_and_nothing_outlives_the_term() {
        let (metrics, mut registry) = (DatasetMetrics::default(), Registry::default());
        metrics.register(&mut registry);
        let opens = || {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            text.lines()
                .filter_map(|line| line.strip_prefix("forebay_dataset_opens_total"))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let mut exporter = Exporter::new(metrics);
        for round in 1..=2 {
            let mounts = (0..500).map(|n| {
                let traffic = Traffic {
                    opens: round,
                    bytes_opened: n,
                    ..Traffic::default()
                };
                (
                    format!("/ml/\"d{}/{n}", n / 2),
                    Figures {
                        traffic,
                        ..Figures::default()
                    },
                )
            });
            exporter.export(mounts, true);
        }
        let lines = opens();
        assert_eq!(lines.len(), 201);
        for line in [
            r#"{namespace="ml",dataset="\"d249"} 4"#,
            r#"{namespace="",dataset="(others)"} 200"#,
        ] {
            assert!(
                lines.iter().any(|it| it == line),
                "{line} is not in {lines:?}"
            );
        }
        drop(exporter);
        assert!(opens().is_empty());
    }
}
