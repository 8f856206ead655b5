//! Refuses two stores that are one. Otherwise a move would take an object for its own copy, and delete it.

use crate::error::{Error, Result};
use forebay_types::{Code, MountSpec, Side};

/// Fails if the URIs and options of a mount say that one of its stores contains the other.
pub(crate) fn require_apart(mount: &MountSpec) -> Result<()> {
    let [one, other] = Side::BOTH.map(|side| {
        let options = side.select(&mount.options);
        let option = |key| options.get(key).map_or("", String::as_str);
        let parts = [
            option("endpoint"),
            option("account"),
            mount.uri_of(side).unwrap_or_default(),
            "",
        ];
        parts.map(|part| part.trim_end_matches('/')).join("/")
    });
    if one.starts_with(&other) || other.starts_with(&one) {
        let text = "its two stores overlap: give the secondary one another bucket or directory";
        return Err(Error::new(Code::InvalidArgument, text));
    }
    Ok(())
}
