//! Maps the keys of a bucket to paths of the cluster's tree. Pure.

use super::Key;
use forebay_proto::v1::gateway_access::Window;
use forebay_types::{KeyForm, NameError, policy::is_within};
use std::sync::Arc;

/// Directories of the tree, each under a prefix of keys. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    /// In the order of their prefixes, so a window precedes those within it.
    windows: Arc<[Window]>,
    /// The first window does not have the files of the others under their keys.
    has_aliases: bool,
}

/// The place of a key.
#[derive(Debug, PartialEq)]
pub(crate) struct Place<'a> {
    /// Ends in `/` if the key does.
    pub(crate) path: String,
    pub(crate) window: &'a Window,
}

/// Why a key has no place.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Nowhere {
    /// No window has it.
    Outside,
    /// It could lead out of its window.
    NoPath(NameError),
    /// The first window would get a path that takes precedence over another window.
    HidesAlias,
}

impl Place<'_> {
    /// A key that is no path names an object even with a final `/`.
    pub(crate) fn is_directory(&self) -> bool {
        self.path.ends_with('/') && KeyForm::of_path(self.path.as_bytes()) == KeyForm::Path
    }

    /// Whether it is the directory of the window itself.
    pub(crate) fn is_top(&self) -> bool {
        self.path.strip_suffix('/') == Some(self.window.path.trim_end_matches('/'))
    }
}

impl Bucket {
    pub(crate) fn new(mut windows: Vec<Window>) -> Bucket {
        windows.sort_by(|a, b| (&a.prefix, a.writable).cmp(&(&b.prefix, b.writable)));
        let windows = windows.into();
        Bucket {
            windows,
            has_aliases: false,
        }
    }

    /// A window without a prefix, and others that hide some of its keys. Only a listing within their prefixes shows them.
    pub(crate) fn with_aliases(windows: Vec<Window>) -> Bucket {
        Bucket {
            has_aliases: true,
            ..Bucket::new(windows)
        }
    }

    pub(crate) fn all(&self) -> &[Window] {
        &self.windows
    }

    /// Those that count for a key or prefix.
    fn meant_by(&self, key: &str) -> &[Window] {
        match self.windows.split_first() {
            Some((_, aliases))
                if self.has_aliases && aliases.iter().any(|it| key.starts_with(&it.prefix)) =>
            {
                aliases
            }
            _ => &self.windows,
        }
    }

    /// Whether its files may change through Forebay.
    pub(crate) fn is_writable(&self) -> bool {
        self.windows.iter().any(|window| window.writable)
    }

    /// Whether a client with this key may act on an answer by writing.
    pub(crate) fn has_writer(&self, caller: &Key) -> bool {
        caller.writable && self.is_writable()
    }

    /// In the innermost window that has the key; for `writing`, a writable one comes first.
    pub(crate) fn place(&self, key: &str, writing: bool) -> Result<Place<'_>, Nowhere> {
        let windows = self
            .meant_by(key)
            .iter()
            .filter(|window| key.starts_with(&window.prefix));
        let window = windows.max_by_key(|window| writing && window.writable);
        let window = window.ok_or(Nowhere::Outside)?;
        let rest = &key[window.prefix.len()..];
        if let KeyForm::Refused(why) = KeyForm::of(rest.as_bytes()) {
            return Err(Nowhere::NoPath(why));
        }
        let path = [window.path.trim_end_matches('/'), "/", rest].concat();
        let hides = |alias: &Window| {
            let own = format!(
                "{}/{}",
                self.windows[0].path,
                alias.prefix.trim_end_matches('/')
            );
            alias.path != own && is_within(path.as_bytes(), own.as_bytes())
        };
        if writing && self.has_aliases && self.windows[1..].iter().any(hides) {
            return Err(Nowhere::HidesAlias);
        }
        Ok(Place { path, window })
    }

    /// The windows that may have keys with a prefix, in the order of keys, without those that lie within another.
    pub(crate) fn windows<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Window> {
        let mut outer: Option<&str> = None;
        self.meant_by(prefix).iter().filter(move |window| {
            let is_outermost = outer.is_none_or(|outer| !window.prefix.starts_with(outer));
            if is_outermost {
                outer = Some(&window.prefix);
            }
            is_outermost
                && (window.prefix.starts_with(prefix) || prefix.starts_with(&window.prefix))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket() -> Bucket {
        let window = |(prefix, path, writable): (&str, &str, bool)| Window {
            bucket: "lake".to_owned(),
            prefix: prefix.to_owned(),
            path: path.to_owned(),
            writable,
        };
        let windows = [
            ("db/t/", "/a/t", false),
            ("db/", "/a/db", true),
            ("db-2/", "/a/two", false),
        ];
        Bucket::new(windows.map(window).into())
    }

    #[test]
    fn a_key_has_a_place_only_if_it_stays_in_a_window() {
        let bucket = bucket();
        let path = |key, writing| bucket.place(key, writing).map(|place| place.path);
        assert_eq!(path("db/t/x", false).as_deref(), Ok("/a/t/x"));
        assert_eq!(path("db/t/x", true).as_deref(), Ok("/a/db/t/x"));
        assert_eq!(path("db/x/", true).as_deref(), Ok("/a/db/x/"));
        assert!(bucket.place("db/", true).unwrap().is_top());
        for key in ["db", "other/x", "/db/x"] {
            assert_eq!(path(key, false), Err(Nowhere::Outside), "{key}");
        }
        for key in ["db/a//b", "db//", "db/a//"] {
            let place = bucket.place(key, false).unwrap();
            assert_eq!(place.path, format!("/a/{key}"));
            assert!(!place.is_top() && !place.is_directory(), "{key}");
        }
        for key in ["db/../b/x", "db/./x", "db/a\0", "db//../x"] {
            assert!(matches!(path(key, false), Err(Nowhere::NoPath(_))), "{key}");
        }
    }

    #[test]
    fn listings_use_the_outermost_windows_in_order() {
        let bucket = bucket();
        let paths = |prefix| {
            bucket
                .windows(prefix)
                .map(|it| &*it.path)
                .collect::<Vec<_>>()
        };
        assert_eq!(paths("d"), ["/a/two", "/a/db"]);
        assert_eq!(paths("db/t/x"), ["/a/db"]);
        assert!(paths("e").is_empty());
    }

    #[test]
    fn fuzz_keys() {
        let bucket = bucket();
        forebay_fuzz::fuzz(&[b"db/t/../x", b"db-2/a/b/"], |bytes| {
            if let Ok(place) = bucket.place(&String::from_utf8_lossy(bytes), true) {
                assert!(is_within(
                    place.path.as_bytes(),
                    place.window.path.as_bytes()
                ));
                assert!(!place.path.split('/').any(|name| name == ".."));
            }
        });
    }
}
