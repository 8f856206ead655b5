//! Finds the paths that the lines of a list of files mean. Pure.

use forebay_types::{MountSpec, Name, Side, policy::is_within};
use forebay_ufs_spec::spelling::{ACCOUNT, Respelled, respell};

/// Knows where the URIs of under stores are in the directory that is loaded.
pub(super) struct Roots {
    /// The path of that directory, with a final `/`.
    start: Vec<u8>,
    stores: Vec<Root>,
}

struct Root {
    /// The [`canonical`] URI of a store, with a final `/`.
    uri: Vec<u8>,
    /// The storage account of Azure, if the mount names one.
    account: Option<String>,
    /// The path of its mount, with a final `/`.
    mount: Vec<u8>,
}

impl Roots {
    pub(super) fn new<'a>(start: &[u8], mounts: impl IntoIterator<Item = &'a MountSpec>) -> Roots {
        let mut stores = Vec::new();
        for mount in mounts {
            let path = mount.path.as_bytes();
            if is_within(start, path) || is_within(path, start) {
                stores.extend(Side::BOTH.into_iter().filter_map(|side| {
                    Some(Root {
                        uri: directory(&canonical(mount.uri_of(side)?.as_bytes()).0),
                        account: side.select(&mount.options).remove(ACCOUNT),
                        mount: directory(path),
                    })
                }));
            }
        }
        // Engines that use the gateway or the jar know a Dataset as a bucket.
        let name = start
            .rsplit(|byte| *byte == b'/')
            .find(|name| !name.is_empty());
        for scheme in [&b"s3://"[..], b"forebay://"] {
            stores.extend(name.map(|name| Root {
                uri: directory(&[scheme, name].concat()),
                account: None,
                mount: directory(start),
            }));
        }
        Roots {
            start: directory(start),
            stores,
        }
    }

    /// The names that lead from the directory to the file that a line means, or why there is none.
    pub(super) fn locate(&self, line: &[u8]) -> Result<Vec<Name>, &'static str> {
        let (uri, account) = canonical(line);
        let of_account = self.stores.iter().filter(|root| {
            let both = root.account.as_deref().zip(account);
            both.is_none_or(|(own, named)| own == named)
        });
        let mut paths = of_account.filter_map(|root| {
            let path = [&root.mount, uri.strip_prefix(&root.uri[..])?].concat();
            Some(path.strip_prefix(&self.start[..])?.to_vec())
        });
        let scheme = line.split(|byte| *byte == b'/').next().unwrap_or_default();
        let path = match paths.next() {
            Some(path) => path,
            None if scheme.ends_with(b":") => {
                return Err(
                    "the URI is outside the directory that is loaded: check the mount, or write relative paths",
                );
            }
            None => line.to_vec(),
        };
        let names = path.split(|byte| *byte == b'/');
        let names = names.filter(|name| !matches!(*name, b"" | b"."));
        let names: Option<Vec<_>> = names.map(|name| Name::new(name.to_vec()).ok()).collect();
        match names {
            Some(names) if names.is_empty() => Err("it is a directory: name its files"),
            Some(names) => Ok(names),
            None => Err("it is no path of a file: a name is '..', or has more than 255 bytes"),
        }
    }
}

fn directory(path: &[u8]) -> Vec<u8> {
    [path.strip_suffix(b"/").unwrap_or(path), b"/"].concat()
}

/// A URI as mounts spell it, and the storage account that it has named. A local file is its absolute path.
fn canonical(typed: &[u8]) -> (Vec<u8>, Option<&str>) {
    // The name of a local file need not be UTF-8.
    let text = typed.utf8_chunks().next().map_or("", |it| it.valid());
    let Respelled { uri, account } = respell(text);
    let start = uri.strip_prefix("file://").unwrap_or(&uri);
    let whole = [start.as_bytes(), &typed[text.len()..]].concat();
    (whole, account.map(|(account, _)| account))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_path_or_a_uri_within_the_directory() {
        let mount = |path: &str, uri: &str| MountSpec {
            path: path.to_owned(),
            uri: uri.to_owned(),
            options: [].into(),
            sync: forebay_types::SyncPolicy::Auto,
            credentials: None,
        };
        let of_account = |path, account: &str| MountSpec {
            options: [(ACCOUNT.to_owned(), account.to_owned())].into(),
            ..mount(path, "az://c/p")
        };
        let mounts = [
            of_account("/ns/sales/first", "one"),
            of_account("/ns/sales/second", "two"),
            mount("/ns/sales", "s3://lake/sales/"),
            mount("/ns/sales/old", "file:///share"),
            mount("/ns/other", "s3://lake/other"),
        ];
        let roots = Roots::new(b"/ns/sales", &mounts);
        let located = |line: &str| {
            let names = roots.locate(line.as_bytes()).ok()?;
            Some(
                names
                    .iter()
                    .map(Name::to_string)
                    .collect::<Vec<_>>()
                    .join("/"),
            )
        };
        for line in [
            "t/a",
            "./t//a",
            "/t/a",
            "s3a://lake/sales/t/a",
            "S3://lake/sales/t/a",
            "s3://sales/t/a",
            "forebay://sales/t/a",
        ] {
            assert_eq!(located(line).as_deref(), Some("t/a"), "{line}");
        }
        for line in ["file:/share/a", "file:///share/a", "/share/a"] {
            assert_eq!(located(line).as_deref(), Some("old/a"), "{line}");
        }
        for (line, path) in [
            ("azure://c/p/a", "first/a"),
            ("abfss://c@one.dfs.core.windows.net/p/a", "first/a"),
            ("wasbs://c@two.blob.core.windows.net/p/a*", "second/a*"),
        ] {
            assert_eq!(located(line).as_deref(), Some(path), "{line}");
        }
        for line in [
            "abfss://c@three.dfs.core.windows.net/p/a",
            "../other/a",
            "s3://lake/other/a",
            "s3://lake/sales/../other/a",
            "s3://lake/sales2/a",
            ".",
        ] {
            assert_eq!(located(line), None, "{line}");
        }
    }
}
