//! Gauges of the files that wait for their under store.

use crate::{dirty::table::Table, engine::Engine};
use jiff::Timestamp;
use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::gauge::{ConstGauge, Gauge},
    registry::Registry,
};
use std::{fmt, sync::Arc};

pub(crate) fn register(registry: &mut Registry, engine: &Engine) {
    registry.register_collector(Box::new(DirtyGauges(
        engine.dirty.table.clone(),
        engine.drafts.bases.count.clone(),
    )));
}

#[derive(Debug)]
struct DirtyGauges(Arc<Mutex<Table>>, Gauge);

impl Collector for DirtyGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let dirty = self.0.lock().total();
        let age = dirty.as_ref().map_or(0, |dirty| {
            Timestamp::now().duration_since(dirty.since()).as_secs()
        });
        let dirty = dirty.unwrap_or_default();
        for (name, help, value) in [
            (
                "files",
                "Files that the under store does not have yet",
                dirty.files as i64,
            ),
            (
                "bases",
                "Uploaded replicas that are kept for the next edit of their files",
                self.1.get(),
            ),
            ("bytes", "Size of the dirty files", dirty.bytes as i64),
            (
                "failed_files",
                "Dirty files whose last upload failed",
                dirty.failed as i64,
            ),
            (
                "age_seconds",
                "Age of the oldest dirty file or replica",
                age,
            ),
        ] {
            let (name, gauge) = (
                format!("forebay_worker_dirty_{name}"),
                ConstGauge::new(value),
            );
            gauge.encode(encoder.encode_descriptor(&name, help, None, gauge.metric_type())?)?;
        }
        Ok(())
    }
}
