//! Refuses two stores that are one. Otherwise a move would take an object for its own copy, and delete it.

use crate::{
    directory::writer,
    error::{Error, Result},
    under_store::UnderStore,
    writer::Precondition,
};
use bytes::Bytes;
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

/// Fails if two keys are the same object under different addresses. Creates and deletes a small object beside the target.
pub async fn require_distinct(
    source: (&dyn UnderStore, &[u8]),
    target: (&dyn UnderStore, &[u8]),
) -> Result<()> {
    let [from, to] = [source.1, target.1].map(|key| key.split_at(super::parent(key).len()));
    if from.1 != to.1 {
        return Ok(());
    }
    let name = format!(".forebay-probe-{:032x}", rand::random::<u128>());
    let [from, to] = [from, to].map(|(directory, _)| [directory, name.as_bytes()].concat());
    let writer = writer(target.0)?;
    let probe = writer.put(&to, Bytes::new(), &Precondition::Absent).await?;
    let seen = source.0.version(&from).await;
    writer.delete(&to, &probe).await?;
    if seen?.is_some() {
        let text =
            "source and target are the same object under two addresses: choose another target";
        return Err(Error::new(Code::InvalidArgument, text));
    }
    Ok(())
}
