//! The metrics of a gateway.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct RequestLabels {
    pub(crate) operation: &'static str,
    pub(crate) status: u16,
}

#[derive(Clone)]
pub(crate) struct Metrics {
    pub(crate) requests: Family<RequestLabels, Counter>,
    pub(crate) latency: Histogram,
    pub(crate) sent: Counter,
    pub(crate) received: Counter,
    pub(crate) connections: Gauge,
}

impl Metrics {
    pub(crate) fn register(registry: &mut Registry) -> Metrics {
        let registry = registry.sub_registry_with_prefix("forebay_gateway");
        let metrics = Metrics {
            requests: Family::default(),
            // 64 µs to about 17 s.
            latency: Histogram::new(exponential_buckets(64e-6, 4.0, 10)),
            sent: Counter::default(),
            received: Counter::default(),
            connections: Gauge::default(),
        };
        registry.register(
            "requests",
            "Requests by S3 operation and HTTP status; those without a valid signature have the operation Other",
            metrics.requests.clone(),
        );
        registry.register(
            "response_seconds",
            "Time from the headers of a request to those of its response",
            metrics.latency.clone(),
        );
        registry.register(
            "sent_bytes",
            "Bytes sent to clients, with headers",
            metrics.sent.clone(),
        );
        registry.register(
            "received_bytes",
            "Bytes received from clients, with headers",
            metrics.received.clone(),
        );
        registry.register(
            "connections",
            "Open connections of clients",
            metrics.connections.clone(),
        );
        metrics
    }
}
