//! Credentials of under stores on their way to masters and workers, and signed file references.
//!
//! The operator seals credentials with the key of a cluster. The masters keep them sealed in their journal, tables
//! and backups, and send them sealed to the workers; both open them only to connect to the store.
//!
//! The cipher is AES-256-GCM (NIST SP 800-38D), bound to the path, the URI, and every option that selects a service:
//! credentials that are copied to another mount or endpoint do not open. The nonce, in front, is an HMAC of all
//! that and the credentials (as in RFC 5297), so the same credentials sealed again are the same bytes.

pub mod reference;
pub mod upload;

use forebay_types::{Credentials, MountSpec, Sealed};
use forebay_ufs_spec::service_options;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
    rand::{SecureRandom, SystemRandom},
};
use std::{fmt, path::Path};

/// Bytes of a key.
pub const KEY_LEN: usize = 32;

/// The next key, the current one, and the previous one.
const MAX_KEYS: usize = 3;

/// Distinguishes the key of nonces from other keys that may be derived.
const NONCE_KEY: &[u8] = b"forebay nonce";

/// The keys of a cluster, the newest first. All of them open. Of several, the second one seals: a key is
/// distributed for a whole rotation period before anything depends on it.
#[derive(PartialEq, Eq)]
pub struct SealKey(Vec<[u8; KEY_LEN]>);

impl fmt::Debug for SealKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealKey")
    }
}

/// What was sealed cannot be opened, or nothing can be sealed; one line, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SealError(String);

/// Fresh bytes for a key.
pub fn generate() -> Result<[u8; KEY_LEN], SealError> {
    let mut key = [0; KEY_LEN];
    let filled = SystemRandom::new().fill(&mut key);
    filled.map_err(|_| SealError("the system gives no random numbers".into()))?;
    Ok(key)
}

impl SealKey {
    /// From one to three keys of [`KEY_LEN`] bytes.
    pub fn new(bytes: &[u8]) -> Result<SealKey, SealError> {
        match bytes.as_chunks() {
            (keys, []) if (1..=MAX_KEYS).contains(&keys.len()) => Ok(SealKey(keys.to_vec())),
            _ => Err(SealError(format!(
                "a key has {KEY_LEN} bytes, not {}",
                bytes.len()
            ))),
        }
    }

    /// The key that a file holds.
    pub fn read(file: &Path) -> Result<SealKey, SealError> {
        let why =
            |error: &dyn fmt::Display| SealError(format!("seal_key {}: {error}", file.display()));
        let bytes = forebay_types::input::read(file).map_err(|error| why(&error))?;
        SealKey::new(&bytes).map_err(|error| why(&error))
    }

    /// The bytes of these keys after a rotation: with a new one, and without the oldest.
    pub fn rotated(&self) -> Result<Vec<u8>, SealError> {
        let keys = std::iter::once(generate()?).chain(self.0.iter().copied());
        Ok(keys.take(MAX_KEYS).flatten().collect())
    }

    /// Seals credentials for a mount.
    pub fn seal(&self, mount: &MountSpec, credentials: &Credentials) -> Result<Sealed, SealError> {
        let mut text = postcard::to_vec(credentials).map_err(|e| SealError(e.to_string()))?;
        let length = NONCE_LEN + text.len() + AES_256_GCM.tag_len();
        let too_large = || {
            let path = &mount.path;
            let most = Sealed::MAX_BYTES;
            SealError(format!(
                "the credentials of {path} take {length} bytes sealed, more than {most}"
            ))
        };
        if length > Sealed::MAX_BYTES {
            return Err(too_large());
        }
        let key = self.0.get(1).unwrap_or(&self.0[0]);
        let binding = binding(mount);
        let nonce = nonce(key, &binding, &text);
        let tag = cipher(key).seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(binding),
            &mut text,
        );
        let tag = tag.map_err(|_| too_large())?;
        Ok(Sealed([&nonce[..], &text, tag.as_ref()].concat().into()))
    }

    /// Opens credentials that were sealed for a mount.
    pub fn open(&self, mount: &MountSpec, sealed: &Sealed) -> Result<Credentials, SealError> {
        let open = |key, binding: &[u8]| {
            let (nonce, text) = sealed.0.split_first_chunk()?;
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let mut text = text.to_vec();
            let opened = cipher(key).open_in_place(nonce, Aad::from(binding), &mut text);
            postcard::from_bytes(opened.ok()?).ok()
        };
        let path = &mount.path;
        let binding = binding(mount);
        // Before version 0.2.0, credentials were bound to the path only.
        let opened = self
            .0
            .iter()
            .find_map(|key| open(key, &binding).or_else(|| open(key, path.as_bytes())));
        opened.ok_or_else(|| {
            SealError(format!("the credentials of {path} were sealed with another key or for another mount: seal them again"))
        })
    }
}

/// Everything that decides where credentials are sent. The first byte is a version, and starts no path.
fn binding(mount: &MountSpec) -> Vec<u8> {
    let service: Vec<_> = service_options(mount).collect();
    postcard::to_vec(&(1_u8, &mount.path, &mount.uri, service)).expect("texts can be encoded")
}

fn cipher(key: &[u8; KEY_LEN]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has 256 bits"))
}

fn nonce(key: &[u8], binding: &[u8], text: &[u8]) -> [u8; NONCE_LEN] {
    let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), NONCE_KEY);
    let mut hmac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()));
    hmac.update(&(binding.len() as u64).to_le_bytes());
    hmac.update(binding);
    hmac.update(text);
    let mut nonce = [0; NONCE_LEN];
    nonce.copy_from_slice(&hmac.sign().as_ref()[..NONCE_LEN]);
    nonce
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials() -> Credentials {
        let named = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        Credentials::new(
            named
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
        )
    }

    fn mount(path: &str, uri: &str, option: &str) -> MountSpec {
        MountSpec {
            path: path.to_owned(),
            uri: uri.to_owned(),
            options: [(option.to_owned(), "1".to_owned())].into(),
            sync: forebay_types::SyncPolicy::Auto,
            credentials: None,
        }
    }

    fn own() -> MountSpec {
        mount("/a/b", "s3://b", "retries")
    }

    #[test]
    fn credentials_open_only_for_the_service_that_they_were_given_for() {
        let key = SealKey::new(&generate().unwrap()).unwrap();
        let sealed = key.seal(&own(), &credentials()).unwrap();
        assert_eq!(
            key.open(&mount("/a/b", "s3://b", "uid"), &sealed),
            Ok(credentials())
        );
        assert_eq!(key.seal(&own(), &credentials()), Ok(sealed.clone()));
        assert!(!sealed.0.windows(6).any(|bytes| bytes == b"secret"));
        for other in [
            mount("/a/c", "s3://b", "retries"),
            mount("/a/b", "s3://other", "retries"),
            mount("/a/b", "s3://b", "endpoint"),
            mount("/a/b", "s3://b", "token_endpoint"),
        ] {
            assert!(key.open(&other, &sealed).is_err(), "{other:?}");
            assert_ne!(key.seal(&other, &credentials()).unwrap().id(), sealed.id());
        }
        let mut spoiled = sealed.0.to_vec();
        *spoiled.last_mut().unwrap() ^= 1;
        for damaged in [Sealed(spoiled.into()), Sealed("short".into())] {
            let refused = key.open(&own(), &damaged).unwrap_err();
            assert!(refused.to_string().contains("seal them again"));
        }
    }

    #[test]
    fn processes_one_rotation_apart_agree_and_older_keys_are_useless() {
        let next = |key: &SealKey| SealKey::new(&key.rotated().unwrap()).ok();
        let first = SealKey::new(&generate().unwrap()).ok();
        let keys: Vec<_> = std::iter::successors(first, next).take(5).collect();
        let opens = |sealer: usize, opener: usize| {
            let sealed = keys[sealer].seal(&own(), &credentials()).unwrap();
            keys[opener].open(&own(), &sealed).is_ok()
        };
        assert!((0..4).all(|n| opens(n, n + 1) && opens(n + 1, n)));
        assert!(!opens(4, 2) && !opens(2, 4));
    }

    #[test]
    fn a_large_secret_is_refused() {
        let key = SealKey::new(&generate().unwrap()).unwrap();
        let large = Credentials::new([("KEY".into(), "x".repeat(900_000))].into());
        let refused = key.seal(&own(), &large).unwrap_err().to_string();
        assert!(refused.contains("more than 16384"), "{refused}");
    }

    #[test]
    fn a_bad_key_is_told_with_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key");
        let said = || SealKey::read(&file).unwrap_err().to_string();
        assert!(said().contains("No such file"));
        std::fs::write(&file, "short").unwrap();
        assert!(said().ends_with("a key has 32 bytes, not 5"));
    }

    #[test]
    fn fuzz_sealed_credentials() {
        let key = SealKey::new(&[7; KEY_LEN]).unwrap();
        let sealed = key.seal(&own(), &credentials()).unwrap().0;
        forebay_fuzz::fuzz(&[&sealed], |bytes| {
            assert_eq!(
                key.open(&own(), &Sealed(bytes.to_vec().into())).is_ok(),
                bytes == sealed
            );
        });
    }
}
