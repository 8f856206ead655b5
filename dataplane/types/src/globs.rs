//! Options that choose files by their keys.

use crate::{
    MountSpec,
    mount_option::{LIVE, MARKERS},
};
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _};

/// Most bytes of all globs of an option.
const MAX_BYTES: usize = 32 << 10;
/// Most globs of the options `live` and `markers`.
const MAX_GLOBS: usize = 16;

/// A glob that ends in `/` stands for everything below.
pub(crate) fn globs(text: &str) -> Option<GlobSet> {
    if text.len() > MAX_BYTES {
        return None;
    }
    let mut set = GlobSetBuilder::new();
    for glob in text
        .split(';')
        .map(str::trim)
        .filter(|glob| !glob.is_empty())
    {
        let below = if glob.ends_with('/') { "**" } else { "" };
        let glob = format!("{}{below}", glob.trim_start_matches('/'));
        set.add(
            GlobBuilder::new(&glob)
                .literal_separator(true)
                .build()
                .ok()?,
        );
    }
    set.build().ok()
}

/// The globs in the value of an option, or one line on what is wrong with them.
fn of_option(key: &str, text: &str, example: &str) -> Result<GlobSet, String> {
    // These would silently match nothing.
    let is_slip = |glob: &str| {
        glob.trim().starts_with("./") || glob.contains(',') && !glob.contains(['{', '['])
    };
    let set = globs(text).filter(|set| set.len() <= MAX_GLOBS && !text.split(';').any(is_slip));
    set.ok_or_else(|| {
        let shown: String = text.escape_debug().take(100).collect();
        format!(
            "invalid value '{shown}' of option {key}: use at most {MAX_GLOBS} globs with ; between them, such as {example}"
        )
    })
}

/// The files of a mount that its option `markers` names.
#[derive(Clone, Debug, Default)]
pub struct Markers(GlobSet);

impl Markers {
    /// What the options of a mount ask for, or one line on what is wrong with them.
    pub fn of<C>(mount: &MountSpec<C>) -> Result<Markers, String> {
        let text = mount.options.get(MARKERS).map_or("", String::as_str);
        of_option(MARKERS, text, "**/CURRENT;models/*/latest.json").map(Markers)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.0.is_match(OsStr::from_bytes(key))
    }
}

/// The files of a mount that are uploaded while they are open.
#[derive(Clone, Debug, Default)]
pub struct LiveFiles(GlobSet);

impl LiveFiles {
    /// What the options of a mount ask for, or one line on what is wrong with them.
    pub fn of<C: PartialEq>(mount: &MountSpec<C>) -> Result<LiveFiles, String> {
        let Some(text) = mount.live() else {
            return Ok(LiveFiles::default());
        };
        if !mount.is_writable() {
            return Err(format!(
                "the option {LIVE} needs write=through or write=back"
            ));
        }
        of_option(LIVE, text, "logs/**;**/*.log").map(LiveFiles)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.0.is_match(OsStr::from_bytes(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SyncPolicy;

    fn live(write: &str, globs: &str) -> Result<LiveFiles, String> {
        let options = [("write", write), (LIVE, globs)]
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mount: MountSpec = MountSpec {
            path: "/".into(),
            uri: "s3://b".into(),
            options: options.into(),
            sync: SyncPolicy::Auto,
            credentials: None,
        };
        LiveFiles::of(&mount)
    }

    #[test]
    fn globs_are_read_as_people_type_them_or_refused() {
        let files = live("back", " /logs/ ; *.{log,csv};").unwrap();
        assert_eq!(
            ["logs/a/b", "a.csv", "d/a.log"].map(|key| files.contains(key.as_bytes())),
            [true, true, false]
        );
        for bad in ["[", "*.log,*.csv", "./a", &"a;".repeat(17)] {
            assert!(live("back", bad).unwrap_err().contains("at most 16 globs"));
        }
        assert!(live("off", "a").unwrap_err().contains("needs write"));
    }
}
