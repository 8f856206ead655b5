//! Counters and gauges of the worker, for Prometheus and for the master.

use forebay_ahead::Guess;
use forebay_cache::{Store, TierStatus};
use forebay_proto::v1::WorkerCounters;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder},
    metrics::{
        MetricType,
        counter::Counter,
        gauge::{ConstGauge, Gauge},
    },
    registry::{Registry, Unit},
};
use std::sync::Arc;

pub(crate) mod dirty;

/// Counted since the worker started. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    /// Bytes requested by readers and found in a tier.
    pub bytes_from_cache: Counter,
    /// Bytes received from other workers.
    pub bytes_from_peers: Counter,
    /// Bytes sent to readers in other zones.
    pub bytes_across_zones: Counter,
    /// Bytes of dirty files that were sent to each of their holders.
    pub bytes_replicated: Counter,
    /// Requests on the socket of this node.
    pub socket_calls: Counter,
    /// Calls of other nodes that carry reads.
    pub read_calls: Counter,
    /// Bytes received from under stores.
    pub bytes_from_ufs: Counter,
    /// Bytes that programs have read, with all of each completely cached file that they opened.
    pub bytes_read: Counter,
    /// Bytes received from under stores for readers, with read-ahead.
    pub bytes_missed: Counter,
    /// Bytes that were requested before a reader asked for them, by [`Guess`].
    pub ahead_fetched: [Counter; Guess::ALL.len()],
    /// Those of them that were read.
    pub ahead_used: [Counter; Guess::ALL.len()],
    /// Requests to under stores that were sent again because they were far slower than others.
    pub slow_requests: Counter,
    /// Opens of completely cached files.
    pub opens_whole: Counter,
    /// Opens of partly cached files.
    pub opens_partial: Counter,
    /// Opens of files that were not cached.
    pub opens_absent: Counter,
    /// Bytes of completely cached files that were opened.
    pub bytes_opened_whole: Counter,
    /// Ranged reads sent to under stores.
    pub ufs_requests: Counter,
    /// Reads that bypassed the cache because it could not take the bytes.
    pub uncached_reads: Counter,
    /// Pages requested by readers and found in a tier.
    pub pages_from_cache: Counter,
    /// Requests to other workers that failed and were retried at the next source.
    pub peer_failures: Counter,
    /// Fills that found the file changed in the under store.
    pub stale_fills: Counter,
    /// Files freed because their TTL had passed.
    pub expired_files: Counter,
    /// Bytes that the scrub has read.
    pub scrubbed_bytes: Counter,
    pub scrub_passes: Counter,
    /// Live workers in the cluster, including this one, as far as this worker knows.
    pub cluster_workers: Gauge,
}

impl Metrics {
    /// Registers the metrics, including the state of the tiers.
    pub fn register(&self, registry: &mut Registry, store: &Arc<Store>) {
        let worker = registry.sub_registry_with_prefix("forebay_worker");
        worker.register(
            "cluster_workers",
            "Live workers in the cluster, as seen by this worker",
            self.cluster_workers.clone(),
        );
        let mut bytes = |name, help, counter: &Counter| {
            worker.register_with_unit(name, help, Unit::Bytes, counter.clone());
        };
        bytes(
            "read",
            "Bytes that programs have read; an open of a completely cached file counts with its size",
            &self.bytes_read,
        );
        bytes(
            "missed",
            "Bytes received from under stores for readers, with read-ahead and without loads",
            &self.bytes_missed,
        );
        bytes(
            "from_cache",
            "Bytes served from the cache, also right after read-ahead has fetched them",
            &self.bytes_from_cache,
        );
        bytes(
            "from_peers",
            "Bytes received from other workers",
            &self.bytes_from_peers,
        );
        bytes(
            "across_zones",
            "Bytes sent to readers in other zones",
            &self.bytes_across_zones,
        );
        bytes(
            "replicated",
            "Bytes of dirty files sent to each worker that keeps a copy",
            &self.bytes_replicated,
        );
        bytes(
            "from_ufs",
            "Bytes received from under stores",
            &self.bytes_from_ufs,
        );
        bytes(
            "opened_whole",
            "Bytes of completely cached files that were opened",
            &self.bytes_opened_whole,
        );
        bytes(
            "scrubbed",
            "Bytes that the scrub has compared with their checksums",
            &self.scrubbed_bytes,
        );
        for (name, help, counters) in [
            (
                "ahead",
                "Bytes requested before a reader asked for them, by `guess`",
                &self.ahead_fetched,
            ),
            (
                "ahead_used",
                "Those bytes that were then read, by `guess`; an open of a completely cached file reads all of it",
                &self.ahead_used,
            ),
        ] {
            let by_guess = ByGuess(counters.clone());
            worker.register_with_unit(name, help, Unit::Bytes, by_guess);
        }
        let mut count =
            |name, help, counter: &Counter| worker.register(name, help, counter.clone());
        count(
            "opens_whole",
            "Opens of completely cached files",
            &self.opens_whole,
        );
        count(
            "opens_partial",
            "Opens of partly cached files",
            &self.opens_partial,
        );
        count(
            "opens_absent",
            "Opens of files that were not cached",
            &self.opens_absent,
        );
        count(
            "socket_calls",
            "Requests on the socket of this node, without polls of the upload queue",
            &self.socket_calls,
        );
        count(
            "read_calls",
            "Calls that other nodes have opened for reads; one serves many",
            &self.read_calls,
        );
        count(
            "ufs_requests",
            "Range requests sent to under stores",
            &self.ufs_requests,
        );
        count(
            "uncached_reads",
            "Reads that bypassed the cache because it had no room",
            &self.uncached_reads,
        );
        count(
            "pages_from_cache",
            "Pages served from the cache",
            &self.pages_from_cache,
        );
        count(
            "peer_failures",
            "Failed requests to other workers",
            &self.peer_failures,
        );
        count(
            "slow_requests",
            "Requests to under stores that were sent again, because they were far slower than others",
            &self.slow_requests,
        );
        count(
            "stale_fills",
            "Fills that found the file changed in the under store",
            &self.stale_fills,
        );
        count(
            "expired_files",
            "Files freed because their TTL had passed",
            &self.expired_files,
        );
        count(
            "scrub_passes",
            "Completed passes of the scrub",
            &self.scrub_passes,
        );
        worker.register_collector(Box::new(Tiers(store.clone())));
    }

    /// The counters as reported to the master.
    pub fn report(&self, store: &Store) -> WorkerCounters {
        let cache = store.counters();
        WorkerCounters {
            bytes_from_cache: self.bytes_from_cache.get(),
            bytes_from_peers: self.bytes_from_peers.get(),
            bytes_across_zones: self.bytes_across_zones.get(),
            bytes_from_ufs: self.bytes_from_ufs.get(),
            opens_whole: self.opens_whole.get(),
            opens_partial: self.opens_partial.get(),
            opens_absent: self.opens_absent.get(),
            bytes_opened_whole: self.bytes_opened_whole.get(),
            ufs_requests: self.ufs_requests.get(),
            evicted_pages: cache.evicted_pages,
            corrupt_pages: cache.corrupt_pages,
            corrupt_at_s: cache.corrupt_at_s,
            uncached_reads: self.uncached_reads.get(),
            pages_from_cache: self.pages_from_cache.get(),
            bytes_read: self.bytes_read.get(),
            bytes_missed: self.bytes_missed.get(),
            unsent_files: store.unsent.count(),
        }
    }
}

/// A counter for each [`Guess`].
#[derive(Debug)]
struct ByGuess([Counter; Guess::ALL.len()]);

impl EncodeMetric for ByGuess {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> Result<(), std::fmt::Error> {
        for (guess, counter) in Guess::ALL.iter().zip(&self.0) {
            counter.encode(encoder.encode_family(&[("guess", guess.name())])?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }
}

/// Name, help text, unit and value of a metric that each tier has.
type Column = (
    &'static str,
    &'static str,
    Option<&'static Unit>,
    fn(&TierStatus) -> u64,
);

/// The state of the tiers, read on each scrape.
struct Tiers(Arc<Store>);

impl std::fmt::Debug for Tiers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tiers")
    }
}

impl Collector for Tiers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let tiers = self.0.tiers();
        let columns: [Column; 5] = [
            (
                "tier_quota",
                "Configured size of the tier",
                Some(&Unit::Bytes),
                |t| t.quota,
            ),
            (
                "tier_used",
                "Bytes cached in the tier",
                Some(&Unit::Bytes),
                |t| t.used,
            ),
            (
                "tier_removed",
                "Bytes of deleted files that are still open",
                Some(&Unit::Bytes),
                |t| t.removed,
            ),
            ("tier_files", "Files cached in the tier", None, |t| t.files),
            (
                "tier_faulty",
                "1 if the tier is out of service or its disk is too full",
                None,
                |t| u64::from(t.fault.is_some()),
            ),
        ];
        for (name, help, unit, value) in columns {
            let gauge = ConstGauge::<i64>::new(0);
            let mut family = encoder.encode_descriptor(name, help, unit, gauge.metric_type())?;
            for tier in &tiers {
                let labels = [
                    ("medium", tier.medium.to_string()),
                    ("dir", tier.dir.display().to_string()),
                ];
                let gauge = ConstGauge::<i64>::new(value(tier) as i64);
                gauge.encode(family.encode_family(&labels)?)?;
            }
        }
        let memory = ConstGauge::<i64>::new(self.0.memory() as i64);
        let name = "file_memory";
        let help = "Memory that the cached files take of the budget";
        memory.encode(encoder.encode_descriptor(
            name,
            help,
            Some(&Unit::Bytes),
            memory.metric_type(),
        )?)?;
        let moved = self.0.counters();
        for (name, help, value) in [
            ("evicted_pages", "Evicted pages", moved.evicted_pages),
            (
                "corrupt_pages",
                "Cached pages dropped because of a wrong checksum",
                moved.corrupt_pages,
            ),
            (
                "promoted_files",
                "Files moved to a faster tier",
                moved.promoted_files,
            ),
            (
                "demoted_files",
                "Files moved to a slower tier",
                moved.demoted_files,
            ),
        ] {
            let counter = prometheus_client::metrics::counter::ConstCounter::<u64>::new(value);
            counter.encode(encoder.encode_descriptor(
                name,
                help,
                None,
                counter.metric_type(),
            )?)?;
        }
        Ok(())
    }
}
