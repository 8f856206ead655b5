//! Opens the under store of a mount.

use crate::{
    backend::BACKENDS,
    error::{Error, Result},
    location::Location,
    options::{Options, parse_duration},
    under_store::UnderStore,
    union::{Union, of_secondary, require_apart},
};
use forebay_seal::{SealError, SealKey};
use forebay_types::{
    Code, Credentials, LiveFiles, Markers, MountSpec, MovePolicy, Sealed, SealedId, Side,
    caching::CacheSettings,
    mount_option::{FROZEN, is_of_whole_mount},
};
use forebay_ufs_spec::{DefaultValue, EventSource, SYNC_TIMEOUT, hub};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Opens the under stores of mounts, whose credentials are sealed.
#[derive(Debug, Default)]
pub struct UnderStores {
    /// Read for each mount, because the keys in it are rotated.
    key_file: Option<PathBuf>,
}

impl UnderStores {
    /// With the file of the key that opens the credentials.
    pub fn new(seal_key: Option<&Path>) -> Result<UnderStores, SealError> {
        seal_key.map(SealKey::read).transpose()?;
        Ok(UnderStores {
            key_file: seal_key.map(Path::to_owned),
        })
    }

    /// Opens the under store of a mount. Sends no request: see [`UnderStore::probe`].
    pub fn open(&self, spec: &MountSpec) -> Result<Arc<dyn UnderStore>> {
        let invalid = |why| Error::new(Code::InvalidArgument, why);
        CacheSettings::of(spec).map_err(invalid)?;
        check_secondary(spec).map_err(invalid)?;
        check_frozen(spec).map_err(invalid)?;
        let sealed = spec.credentials.as_ref();
        let credentials = sealed.map(|sealed| self.unseal(spec, sealed)).transpose()?;
        let open = |side: Side, uri| {
            let own = credentials.as_ref().and_then(|all| all.of(side));
            open_with(uri, &side.select(&spec.options), own.as_ref())
        };
        let primary = open(Side::Primary, &spec.uri)?;
        MovePolicy::of(spec).map_err(invalid)?;
        LiveFiles::of(spec).map_err(invalid)?;
        Markers::of(spec).map_err(invalid)?;
        spec.check_strict().map_err(invalid)?;
        let Some(uri) = spec.secondary() else {
            return Ok(primary);
        };
        let secondary = open(Side::Secondary, uri).map_err(of_secondary)?;
        require_apart(spec)?;
        Ok(Arc::new(Union::new(spec, [primary, secondary])))
    }

    fn unseal(&self, spec: &MountSpec, sealed: &Sealed) -> Result<Credentials> {
        let denied = |text| Error::new(Code::PermissionDenied, text);
        let file = self.key_file.as_ref().ok_or_else(|| {
            let text = "its credentials are sealed, and this process has no key: set seal_key";
            denied(text.to_owned())
        })?;
        let credentials = SealKey::read(file).and_then(|key| key.open(spec, sealed));
        credentials.map_err(|error| denied(error.to_string()))
    }
}

/// Refuses options of a secondary store that would have no effect.
fn check_secondary(spec: &MountSpec) -> Result<(), String> {
    if spec.secondary().is_some_and(hub::serves) {
        return Err("a hub cannot be a secondary store: mount it at a path of its own".to_owned());
    }
    for key in Side::Secondary.select(&spec.options).keys() {
        let remedy = if spec.secondary().is_none() {
            "add secondary=URI"
        } else if is_of_whole_mount(key) || key == SYNC_TIMEOUT.key {
            "set it for the whole mount, without 'secondary.'"
        } else {
            continue;
        };
        return Err(format!(
            "the option secondary.{} has no effect: {remedy}",
            key.escape_debug()
        ));
    }
    Ok(())
}

fn check_frozen(spec: &MountSpec) -> Result<(), String> {
    let Some(name) = spec.options.get(FROZEN) else {
        return Ok(());
    };
    if name.is_empty() {
        return Err(
            "the option frozen has no value: give a name, or remove the option to give up the list"
                .to_owned(),
        );
    }
    if name.len() > 63
        || !name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    {
        return Err(
            "invalid value of option frozen: use at most 63 letters, digits, '.', '_' and '-'"
                .to_owned(),
        );
    }
    if spec.is_writable()
        || spec.secondary().is_some()
        || EventSource::of(spec).is_some()
        || spec.options.get("listing").is_some_and(|it| it == "false")
    {
        return Err("a frozen mount is listed once and never changes: remove the options write, secondary, events and listing".to_owned());
    }
    Ok(())
}

/// Opens the under store at `uri` with the credentials of the process. Sends no request: see
/// [`UnderStore::probe`].
pub fn open(uri: &str, options: &BTreeMap<String, String>) -> Result<Arc<dyn UnderStore>> {
    open_with(uri, options, None)
}

fn open_with(
    uri: &str,
    options: &BTreeMap<String, String>,
    credentials: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let location = Location::parse(uri)?;
    let options = Options::parse(location.store, options)?;
    if let Some(given) = credentials.filter(|given| given.token().is_none())
        && let Some(missing) = location
            .store
            .missing_credential(|name| given.get(name).is_some())
    {
        let text = format!("the credentials of the mount lack {missing}: add it to their Secret");
        return Err(Error::new(Code::PermissionDenied, text));
    }
    let backend = BACKENDS
        .iter()
        .find(|backend| backend.spec.scheme == location.store.scheme)
        .expect("every declared store has a backend");
    (backend.open)(&location, &options, credentials)
}

/// Identifies the settings of a mount in heartbeats, so all versions must agree on it. Never 0.
pub fn settings_digest<C>(spec: &MountSpec<C>, credentials: Option<&SealedId>) -> u64 {
    digest(spec.options.iter(), &spec.uri, credentials)
}

fn digest<'a>(
    options: impl Iterator<Item = (&'a String, &'a String)>,
    uri: &'a String,
    credentials: Option<&'a SealedId>,
) -> u64 {
    let texts = options
        .flat_map(|(key, value)| [key, value])
        .chain([uri])
        .map(String::as_bytes);
    let parts = texts.chain(credentials.map(|id| &id.0[..]));
    parts
        .fold(0, |seed, part| xxh3_64_with_seed(part, seed))
        .max(1)
}

/// Changes whenever a mount gets other stores, or other options for them.
pub fn generation<C: PartialEq>(spec: &MountSpec<C>) -> u64 {
    digest(spec.store_options(), &spec.uri, None)
}

/// How long a comparison of metadata waits for the under store of a mount with these options.
pub fn sync_timeout(options: &BTreeMap<String, String>) -> Duration {
    let given = options.get(SYNC_TIMEOUT.key).map(String::as_str);
    let default = match SYNC_TIMEOUT.default {
        DefaultValue::Value(text) => text,
        DefaultValue::Described(_) => "",
    };
    given
        .and_then(parse_duration)
        .or_else(|| parse_duration(default))
        .expect("the declared default is a time")
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::SyncPolicy;
    use std::fs;

    #[test]
    fn sealed_credentials_need_the_key_and_must_be_complete() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key");
        fs::write(&file, forebay_seal::generate().unwrap()).unwrap();
        let key = SealKey::read(&file).unwrap();
        let spec = |uri: &str, names: &[&str]| {
            let named = names
                .iter()
                .map(|name| ((*name).to_owned(), "x".to_owned()));
            let credentials = Credentials::new(named.collect());
            let spec = MountSpec {
                path: "/a".to_owned(),
                uri: uri.to_owned(),
                options: BTreeMap::new(),
                sync: SyncPolicy::Never,
                credentials: None,
            };
            let sealed = key.seal(&spec, &credentials).unwrap();
            spec.with(Some(sealed))
        };
        let with_key = UnderStores::new(Some(&file)).unwrap();
        let refused =
            |stores: &UnderStores, spec| stores.open(&spec).err().map(|error| error.message);
        let s3 = || spec("s3://b", &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]);
        assert_eq!(refused(&with_key, s3()), None);
        let no_key = refused(&UnderStores::default(), s3()).unwrap();
        assert!(no_key.contains("set seal_key"), "{no_key}");
        for (uri, has, lacks) in [
            ("s3://b", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
            ("az://c", "AWS_ACCESS_KEY_ID", "AZURE_STORAGE_ACCOUNT_KEY"),
            ("gs://b", "AWS_ACCESS_KEY_ID", "GOOGLE_SERVICE_ACCOUNT_KEY"),
        ] {
            let text = refused(&with_key, spec(uri, &[has])).unwrap();
            assert!(text.contains(&format!("lack {lacks}")), "{text}");
        }
        let moved = MountSpec {
            path: "/b".to_owned(),
            ..s3()
        };
        let text = refused(&with_key, moved).unwrap();
        assert!(text.contains("another mount"), "{text}");
    }

    #[tokio::test]
    async fn credentials_of_a_mount_cannot_fetch_the_token_of_the_machine() {
        let metadata_service = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        metadata_service.set_nonblocking(true).unwrap();
        let url = format!("http://{}", metadata_service.local_addr().unwrap());
        let key = format!(
            r#"{{"type": "external_account", "audience": "a", "token_url": "{url}/thief",
                "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
                "credential_source": {{"url": "{url}/token", "format": {{"type": "text"}}}}}}"#
        );
        let credentials = Credentials::new([("GOOGLE_SERVICE_ACCOUNT_KEY".into(), key)].into());
        let options = [("endpoint".into(), url), ("retries".into(), "0".into())].into();
        let store = open_with("gs://b", &options, Some(&credentials)).unwrap();
        store.probe().await.unwrap_err();
        metadata_service.accept().expect_err("it was asked");
    }

    #[test]
    fn the_timeout_of_comparisons_is_the_option_or_its_default() {
        let given = |value: &str| sync_timeout(&[("sync_timeout".into(), value.into())].into());
        assert_eq!(sync_timeout(&BTreeMap::new()), Duration::from_secs(5));
        assert_eq!(given("250ms"), Duration::from_millis(250));
        assert_eq!(given("soon"), Duration::from_secs(5));
    }
}
