//! The directories of a mount that are volumes of claims. They count against the namespaces of those claims.
//!
//! The operator gives these directories a quota, and no others. Their paths end with `NAMESPACE/NAME`.

use crate::Quotas;
use std::{collections::BTreeSet, sync::Arc};

/// The directory of a claim as a key prefix, such as `homes/nlp/notebook/`.
pub type Claim = Arc<str>;

/// The claims of one mount.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims(BTreeSet<Claim>);

impl Claims {
    pub fn of(quotas: &Quotas) -> Claims {
        let prefixes = quotas.limits().map(|(prefix, _)| prefix);
        Claims(
            prefixes
                .filter(|it| !it.is_empty())
                .map(Claim::from)
                .collect(),
        )
    }

    pub fn iter(&self) -> impl Iterator<Item = &Claim> {
        self.0.iter()
    }

    /// The claim that has a key or [place](crate::FileRef::place).
    pub fn around(&self, place: &[u8]) -> Option<&Claim> {
        if self.0.is_empty() {
            return None;
        }
        let key = place.trim_prefix(b"/");
        let mut slashes = (0..key.len()).filter(|at| key[*at] == b'/');
        slashes.find_map(|at| self.0.get(str::from_utf8(&key[..=at]).ok()?))
    }
}

/// The directory of a claim in the tree, given the path of its mount.
pub fn path_of(mount: &str, claim: &str) -> String {
    format!(
        "{}/{}",
        mount.trim_end_matches('/'),
        claim.trim_end_matches('/')
    )
}

/// The namespace and the name of the claim with a directory in the tree.
pub fn owner_of(path: &str) -> (&str, &str) {
    let mut names = path.rsplit('/');
    let name = names.next().unwrap_or_default();
    (names.next().unwrap_or_default(), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_belongs_to_the_claim_whose_directory_has_it() {
        let claims = Claims::of(&"1TiB,homes/nlp/a=1GiB".parse().unwrap());
        let claim = claims.around(b"homes/nlp/a/\xff/notes").unwrap();
        assert_eq!(owner_of(&path_of("/ml/d", claim)), ("nlp", "a"));
        assert_eq!(claims.around(b"homes/nlp/ab/notes"), None);
        assert_eq!(claims.around(b"homes/nlp/a"), None);
    }
}
