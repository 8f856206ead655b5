//! `[PATH=]URI` and `[PATH:]KEY=VALUE` of the command line.

use crate::{args::MountArgs, failure::Failure, home};
use forebay_types::{MountSpec, Side, SyncPolicy, mount_option::SECONDARY};
use forebay_ufs_spec::{
    STORES, ValueType, advice, local, one_of,
    spelling::{SYNC, normalize, option_key, trailing_blank},
    store_of,
};
use std::{collections::BTreeMap, path::Path};

pub(crate) fn mounts(args: &MountArgs) -> Result<Vec<MountSpec>, Failure> {
    let mut mounts: Vec<MountSpec> = Vec::new();
    for text in &args.uris {
        let (path, uri) = split_uri(text);
        let path = tree_path(path)?;
        if mounts.iter().any(|m| m.path == path) {
            return Err(Failure::usage(format!(
                "two under stores are mounted at {path}: \
                 use PATH=URI to mount them at different paths"
            )));
        }
        let mut mount = MountSpec {
            path,
            uri: uri.to_owned(),
            options: BTreeMap::new(),
            sync: SyncPolicy::default(),
            credentials: None,
        };
        normalize(&mut mount).map_err(Failure::usage)?;
        mount.uri = absolute(&mount.uri)?;
        mounts.push(mount);
    }
    with_options(mounts, &args.options)
}

/// Gives mounts their usual spelling, and applies the arguments of `--option`, which override their options.
pub(crate) fn with_options(
    mut mounts: Vec<MountSpec>,
    options: &[String],
) -> Result<Vec<MountSpec>, Failure> {
    let normalize_all = |mounts: &mut [MountSpec]| {
        mounts
            .iter_mut()
            .try_for_each(normalize)
            .map_err(Failure::usage)
    };
    for mount in mounts.iter_mut().filter(|mount| !mount.uri.contains("://")) {
        mount.uri = absolute(&mount.uri)?;
    }
    normalize_all(&mut mounts)?;
    // Options without a path come first, so that those with a path override them.
    let options = options.iter().map(|option| split_option(option));
    let mut options = options.collect::<Result<Vec<_>, _>>()?;
    options.sort_by_key(|(path, ..)| path.is_some());
    for (path, key, value) in options {
        let mut hit = false;
        // An option without a path applies to the mounts that support it. If none does, it applies
        // to all, and the under store reports the valid options.
        let supported = mounts.iter().any(|m| supports(m, &key));
        for mount in mounts.iter_mut().filter(|m| match &path {
            Some(path) => *path == m.path,
            None => !supported || supports(m, &key),
        }) {
            hit = true;
            mount.options.insert(key.clone(), value.clone());
        }
        if let (false, Some(path)) = (hit, path) {
            return Err(Failure::usage(format!(
                "option '{key}' is for {path}, but nothing is mounted there: add {path}=URI"
            )));
        }
    }
    normalize_all(&mut mounts)?;
    for mount in &mut mounts {
        if let Some(uri) = mount.secondary().map(absolute).transpose()? {
            mount.options.insert(SECONDARY.to_owned(), uri);
        }
        let uris = [Some(mount.uri.as_str()), mount.secondary()];
        for warning in uris.into_iter().flatten().filter_map(trailing_blank) {
            eprintln!("forebay: warning: mount at {}: {warning}", mount.path);
        }
    }
    Ok(mounts)
}

fn supports(mount: &MountSpec, key: &str) -> bool {
    if Side::of(key).0 == Side::Secondary {
        return mount.secondary().is_some();
    }
    key == SYNC || store_of(&mount.uri).is_some_and(|store| store.option(key).is_some())
}

/// A URI may contain `=`, but a path in the tree never contains `://`.
fn split_uri(text: &str) -> (&str, &str) {
    match text.split_once('=') {
        Some((path, uri)) if !path.contains("://") => (path, uri),
        _ => ("/", text),
    }
}

/// Normalises a path of the cluster's tree.
pub(crate) fn tree_path(text: &str) -> Result<String, Failure> {
    let mut path = String::new();
    for segment in text.split('/').filter(|s| !s.is_empty()) {
        if matches!(segment, "." | "..") {
            return Err(Failure::usage(format!(
                "invalid mount path '{text}': '.' and '..' are not allowed"
            )));
        }
        path.push('/');
        path.push_str(segment);
    }
    Ok(if path.is_empty() {
        "/".to_owned()
    } else {
        path
    })
}

/// A path without scheme is a local directory.
fn absolute(uri: &str) -> Result<String, Failure> {
    if uri == MountSpec::SCRATCH {
        return Ok(uri.to_owned());
    }
    if let Some((scheme, rest)) = uri.split_once("://") {
        let authority = rest.split('/').next().unwrap_or_default();
        // Not printed, because the URI contains the secret.
        if scheme != local::STORE.scheme && authority.contains('@') {
            return Err(Failure::usage(format!(
                "a {scheme} URI must not contain a user or password: \
                 use environment variables, credential files or the instance's identity"
            )));
        }
        if matches!(scheme, "http" | "https") {
            return Err(Failure::usage(format!(
                "{scheme}://{authority} is the address of a service: name the bucket, as in s3://BUCKET, and add --option endpoint=URL unless it is at Amazon, Google or Azure"
            )));
        }
        return Ok(uri.to_owned());
    }
    let dir = home::expand(Path::new(uri));
    if dir.is_relative() && !uri.starts_with('.') {
        if dir.is_dir() {
            return Err(Failure::usage(format!(
                "invalid URI '{uri}': write ./{uri} if that directory is the store; the mount point comes first"
            )));
        }
        let forms = STORES.iter().map(|store| store.uri);
        let forms = one_of(forms.chain(["/directory", MountSpec::SCRATCH]));
        return Err(Failure::usage(format!("invalid URI '{uri}': use {forms}")));
    }
    let path = std::path::absolute(dir)
        .map_err(|error| Failure::usage(format!("invalid path '{uri}': {error}")))?;
    let path = path.to_str().ok_or_else(|| {
        Failure::usage(format!(
            "invalid path '{uri}': the path of a mounted directory must be valid UTF-8"
        ))
    })?;
    Ok(format!("{}://{path}", local::STORE.scheme))
}

fn split_option(text: &str) -> Result<(Option<String>, String, String), Failure> {
    let bad = || {
        let first = text.split(',').next().unwrap_or(text);
        let advice = advice::instead_of(first).unwrap_or("use KEY=VALUE or PATH:KEY=VALUE");
        Failure::usage(format!("invalid option '{text}': {advice}"))
    };
    let (left, value) = text.split_once('=').ok_or_else(bad)?;
    let (path, key) = match left.rsplit_once(':') {
        Some((path, key)) => (Some(tree_path(path)?), key),
        None => (None, left),
    };
    if key.is_empty() {
        return Err(bad());
    }
    let key = option_key(key);
    if has_more_options(&key, value) {
        return Err(Failure::usage(format!(
            "invalid option '{left}=…': commas do not separate options: repeat --option for each"
        )));
    }
    Ok((path, key, value.to_owned()))
}

/// Whether a key or value is a list of options, as mount(8) takes them.
fn has_more_options(key: &str, value: &str) -> bool {
    let declared = |key: &str| STORES.iter().find_map(|store| store.option(key));
    // Their values have commas, and any names between them.
    let is_list =
        declared(key).is_some_and(|it| matches!(it.value, ValueType::Quotas | ValueType::Form(_)));
    let is_option = |item: &str| {
        item.split_once('=')
            .is_some_and(|(key, _)| key == SYNC || declared(key).is_some())
    };
    key.contains(',') || !is_list && value.split(',').skip(1).any(is_option)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(uris: &[&str], options: &[&str]) -> Result<Vec<MountSpec>, Failure> {
        let own = |texts: &[&str]| texts.iter().map(|t| (*t).to_owned()).collect();
        mounts(&MountArgs {
            uris: own(uris),
            options: own(options),
        })
    }

    #[test]
    fn paths_and_options_find_their_mounts() {
        let mounts = parse(
            &[
                "s3://a/p=q@r",
                "models//llama/=s3://b",
                "/data=/srv",
                "/tmp=scratch:",
            ],
            &[
                "/models/llama:region=eu",
                "region=us",
                "sync=never",
                "endpoint=http://h:1/x?a=b",
            ],
        )
        .unwrap();
        let of = |i: usize| (mounts[i].path.as_str(), mounts[i].uri.as_str());
        assert_eq!(of(0), ("/", "s3://a/p=q@r"));
        assert_eq!(of(1), ("/models/llama", "s3://b"));
        assert_eq!(of(2), ("/data", "file:///srv"));
        assert_eq!(of(3), ("/tmp", "scratch:"));
        assert!(mounts[3].is_scratch() && mounts[3].options.is_empty());
        assert_eq!(mounts[0].options["region"], "us");
        assert_eq!(mounts[1].options["region"], "eu");
        assert_eq!(mounts[0].options["endpoint"], "http://h:1/x?a=b");
        assert_eq!(mounts[2].sync, SyncPolicy::Never);
        assert_eq!(mounts[2].options.len(), 0, "a directory knows neither");
    }

    #[test]
    fn what_makes_no_sense_is_refused_with_its_value() {
        for (uris, options, word) in [
            (&["s3://a", "s3://b"][..], &[][..], "two under stores"),
            (&["bucket"], &[], "'bucket'"),
            (&["../x/..=s3://a"], &[], "'../x/..'"),
            (&["s3://key:secret@a"], &[], "user or password"),
            (&["s3://a"], &["/other:k=v"], "/other"),
            (&["s3://a"], &["novalue"], "'novalue'"),
            (&["s3://a"], &["=v"], "'=v'"),
            (&["s3://a"], &["sync=soon"], "'soon'"),
        ] {
            let line = parse(uris, options).unwrap_err().to_string();
            assert!(line.contains(word), "{line}");
        }
    }
}
