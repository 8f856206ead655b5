//! Says what the masters have lost.

use forebay_meta::Meta;
use forebay_namespace::error::Result;
use jiff::Timestamp;

/// `None` if they have lost nothing, or a person has released it.
pub(crate) fn unreleased(meta: &Meta) -> Result<Option<String>> {
    let Some(loss) = meta.loss() else {
        return Ok(None);
    };
    if meta.era()?.is_some_and(|era| era.is_released) {
        return Ok(None);
    }
    let [at, until] = [loss.at_ns, loss.kept_until_ns]
        .map(|ns| Timestamp::from_second(ns / 1_000_000_000).unwrap_or_default());
    let what = "modes, owners, times, extended attributes, pins and names of scratch files";
    Ok(Some(match &loss.source {
        None => format!(
            "the masters lost their metadata, and started empty at {at}: {what} are lost, so a file with mode 0600 may now have 0666"
        ),
        Some(source) => format!(
            "the masters went on from {source} at {at}: {what} that changed after {until} are lost, and moves delete no sources"
        ),
    }))
}
