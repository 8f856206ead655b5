//! Options that choose files by their keys.

use crate::{MountSpec, mount_option::LIVE};
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _};

/// Most bytes of all globs of an option.
const MAX_BYTES: usize = 32 << 10;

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

/// The files of a mount that are uploaded while they are open.
#[derive(Clone, Debug, Default)]
pub struct LiveFiles(GlobSet);

impl LiveFiles {
    pub const MAX_GLOBS: usize = 16;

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
        // These would silently match nothing.
        let is_slip = |glob: &str| {
            glob.trim().starts_with("./") || glob.contains(',') && !glob.contains(['{', '['])
        };
        globs(text).filter(|set| set.len() <= Self::MAX_GLOBS && !text.split(';').any(is_slip)).map(LiveFiles).ok_or_else(|| {
let shown: String = text.escape_debug().take(100).collect();
format!("invalid value '{shown}' of option {LIVE}: use at most {} globs with ; between them, such as logs/**;**/*.log", Self::MAX_GLOBS)
})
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
