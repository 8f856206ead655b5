//! Quotas: limits on the total size of the files in a mount, or in directories of it.

use crate::{ByteSize, Name};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// The quotas of a mount. As text: `1TiB` for the whole mount, `team/a=100GiB` for a directory, or
/// several with commas between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<String, u64>);

impl Quotas {
    /// Limits a directory to `bytes`. Its path is relative to the mount and has no comma; the empty
    /// path is the whole mount.
    pub fn set(&mut self, directory: &str, bytes: u64) {
        let slash = if directory.is_empty() { "" } else { "/" };
        self.0.insert(format!("{directory}{slash}"), bytes);
    }

    /// Each key prefix (empty, or ending in `/`) with its limit in bytes.
    pub fn limits(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0
            .iter()
            .map(|(prefix, bytes)| (prefix.as_str(), *bytes))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromStr for Quotas {
    type Err = String;
    fn from_str(text: &str) -> Result<Quotas, String> {
        let mut quotas = Quotas::default();
        for quota in text.split(',') {
            let (directory, size) = quota.rsplit_once('=').unwrap_or(("", quota));
            let directory = directory.trim().trim_matches('/');
            let is_name = |name: &str| Name::new(name.as_bytes().to_vec()).is_ok();
            if !directory.is_empty() && !directory.split('/').all(is_name) {
                return Err(format!("invalid directory '{directory}'"));
            }
            quotas.set(directory, size.trim().parse::<ByteSize>()?.0);
        }
        Ok(quotas)
    }
}

impl fmt::Display for Quotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self
            .limits()
            .map(|(prefix, bytes)| match prefix.strip_suffix('/') {
                Some(directory) => format!("{directory}={bytes}"),
                None => bytes.to_string(),
            });
        f.write_str(&texts.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_read_back_from_their_text() {
        let quotas: Quotas = "/day=1/b/=2Ki, 1MiB".parse().unwrap();
        assert!(quotas.limits().eq([("", 1 << 20), ("day=1/b/", 2048)]));
        assert_eq!(quotas.to_string().parse(), Ok(quotas));
        for bad in ["", "much", "a=", "a/../b=1", "a//b=1", "1,"] {
            assert!(bad.parse::<Quotas>().is_err(), "{bad}");
        }
    }
}
