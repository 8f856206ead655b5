//! The zones of the nodes, as the operator has set them (`docs/internals/reading.md`). Pure.

use forebay_namespace::error::{Error, Result};
use forebay_proto::v1;
use forebay_types::Code;

/// Bytes of the name of a zone, as for the value of a label. Every node gets it with the topology.
const NAME_MAX: usize = 63;

/// `None` inside: this leader was not told yet.
#[derive(Default)]
pub(super) struct Zones(Option<v1::Zones>);

pub(super) fn check_name(name: &str) -> Result<()> {
    if name.len() > NAME_MAX {
        let text = format!("the name of a zone has at most {NAME_MAX} bytes");
        return Err(Error::new(Code::InvalidArgument, text));
    }
    Ok(())
}

impl Zones {
    pub(super) fn new(zones: v1::Zones) -> Result<Zones> {
        zones.names.values().try_for_each(|name| check_name(name))?;
        Ok(Zones(Some(zones)))
    }

    pub(super) fn revision(&self) -> u64 {
        self.0.as_ref().map_or(0, |zones| zones.revision)
    }

    /// `None`: it is not known.
    pub(super) fn of(&self, node: Option<&str>) -> Option<v1::Zone> {
        let zones = self.0.as_ref()?;
        Some(v1::Zone {
            name: zones.names.get(node?).cloned().unwrap_or_default(),
            is_separate: zones.are_separate,
        })
    }
}
