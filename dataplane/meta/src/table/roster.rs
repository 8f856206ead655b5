//! The workers that should run. A new leader learns from them which ones are missing.

use super::schema;
use crate::error::Result;
use forebay_kv::{Batch, Read};
use forebay_types::WorkerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownWorker {
    pub address: String,
    /// The node that its certificate names.
    pub node: Option<String>,
    pub host_name: String,
}

pub(crate) fn load(reader: &dyn Read) -> Result<BTreeMap<WorkerId, KnownWorker>> {
    let range = schema::workers();
    let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
    rows.map(|row| schema::decode(&row?.1, "worker")).collect()
}

pub(crate) fn change(batch: &mut Batch, changes: &[(WorkerId, Option<KnownWorker>)]) {
    for (id, worker) in changes {
        match worker {
            Some(worker) => batch.put(schema::worker(*id), schema::encode(&(id, worker))),
            None => batch.delete(schema::worker(*id)),
        }
    }
}
