//! The keys that sign requests. They come from the environment, the AWS files (with SSO, roles and
//! `credential_process`), or an identity service.

use crate::{
    environment,
    error::{Error, Result},
    http::identity::{FEDERATION_REMEDY, no_credentials},
    options::Options,
};
use forebay_types::Code;
use parking_lot::RwLock;
use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
};
use reqsign_core::{Context, ProvideCredentialDyn, SigningCredential as _};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::Mutex, time::timeout};

/// Maximum time to wait for an identity service.
const WAIT: Duration = Duration::from_secs(8);

/// Refused keys are not looked up again more often than this.
const PAUSE: Duration = Duration::from_secs(5);

const REMEDY: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or create ~/.aws/credentials (AWS_PROFILE selects the section), or set the option anonymous=true for a public bucket";

/// The keys of a mount. No Debug: it holds secrets.
pub(super) struct Keys {
    environment: Context,
    provider: Box<dyn ProvideCredentialDyn<Credential = Credential>>,
    /// What to do if there are none.
    remedy: &'static str,
    current: RwLock<Option<Arc<Credential>>>,
    /// Locked during a lookup, so that one serves all requests.
    last: Mutex<Option<Lookup>>,
}

/// A lookup of keys.
struct Lookup {
    at: Instant,
    /// Whether it replaced refused keys by others.
    changed: bool,
}

fn is_same(a: &Credential, b: &Credential) -> bool {
    a.access_key_id == b.access_key_id
        && a.secret_access_key == b.secret_access_key
        && a.session_token == b.session_token
}

impl Keys {
    /// Looks nothing up yet. A profile that an option names wins over variables.
    pub(super) fn find(environment: Context, profile: Option<&str>) -> Result<Keys> {
        let is_set = |name| environment::variable(&environment, name).is_some();
        let provider = DefaultCredentialProvider::builder();
        let provider = match profile {
            Some(name) => provider.no_env().with_profile(name),
            None if is_set("AWS_ACCESS_KEY_ID") != is_set("AWS_SECRET_ACCESS_KEY") => {
                return Err(Error::new(
                    Code::InvalidArgument,
                    "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set: set both or none",
                ));
            }
            None => provider,
        };
        Ok(Keys {
            provider: Box::new(provider.build()),
            remedy: REMEDY,
            environment,
            current: RwLock::default(),
            last: Mutex::default(),
        })
    }

    /// Temporary keys in exchange for the token of a ServiceAccount (`AssumeRoleWithWebIdentity`).
    pub(super) fn federated(
        environment: Context,
        options: &Options,
        region: &str,
        token: &str,
    ) -> Keys {
        let mut provider = AssumeRoleWithWebIdentityCredentialProvider::new()
            .with_role_arn(options.text("role_arn").unwrap_or_default())
            .with_role_session_name("forebay".to_owned())
            .with_subject_token(token)
            .with_region(region.to_owned())
            .with_regional_sts_endpoint();
        if let Some(url) = options.text("token_endpoint") {
            provider = provider.with_sts_endpoint(url);
        }
        Keys {
            provider: Box::new(provider),
            remedy: FEDERATION_REMEDY,
            environment,
            current: RwLock::default(),
            last: Mutex::default(),
        }
    }

    /// Valid keys.
    pub(super) async fn get(&self) -> Result<Arc<Credential>> {
        if let Some(known) = self.valid() {
            return Ok(known);
        }
        let mut last = self.last.lock().await;
        if let Some(known) = self.valid() {
            return Ok(known);
        }
        *last = Some(Lookup {
            at: Instant::now(),
            changed: false,
        });
        self.look_up().await
    }

    /// Looks the keys up again after the store has refused them. Returns whether they have changed.
    pub(super) async fn renew(&self) -> bool {
        let mut last = self.last.lock().await;
        if let Some(last) = &*last
            && last.at.elapsed() < PAUSE
        {
            // Another request has just done it, and this one was sent with the previous keys.
            return last.changed;
        }
        let old = self.current.read().clone();
        let at = Instant::now();
        let now = self.look_up().await;
        let changed = now.is_ok_and(|now| old.is_none_or(|old| !is_same(&old, &now)));
        *last = Some(Lookup { at, changed });
        changed
    }

    fn valid(&self) -> Option<Arc<Credential>> {
        let current = self.current.read().clone();
        current.filter(|keys| keys.is_valid())
    }

    async fn look_up(&self) -> Result<Arc<Credential>> {
        let remedy = self.remedy;
        let found = timeout(
            WAIT,
            self.provider.provide_credential_dyn(&self.environment),
        )
        .await;
        let denied = |text: &str| Error::new(Code::PermissionDenied, format!("{text}: {remedy}"));
        let found = match found {
            Ok(Ok(Some(found))) => Arc::new(found),
            Ok(Ok(None)) => return Err(denied("no credentials for S3")),
            Ok(Err(error)) => {
                let text = format!("no credentials for S3: {remedy}");
                return Err(no_credentials(text, error));
            }
            Err(_) => {
                return Err(denied(
                    "no credentials for S3, and no identity service responds",
                ));
            }
        };
        *self.current.write() = Some(found.clone());
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqsign_core::{FileRead, StaticEnv};

    fn environment(variables: &[(&str, &str)]) -> Context {
        let variables = variables.iter();
        let variables = variables.map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        Context::new().with_env(StaticEnv {
            home_dir: Some("/h".into()),
            envs: variables.collect(),
        })
    }

    #[tokio::test]
    async fn without_credentials_the_error_says_how_to_give_them() {
        let nothing = environment(&[("AWS_EC2_METADATA_DISABLED", "true")]);
        let keys = Keys::find(nothing, None).unwrap();
        let error = keys.get().await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied);
        for word in ["AWS_ACCESS_KEY_ID", "~/.aws/credentials", "anonymous=true"] {
            assert!(error.message.contains(word), "{error}");
        }
    }

    #[tokio::test]
    async fn a_machine_without_an_identity_service_says_so_soon() {
        let started = Instant::now();
        // Nobody listens on port 1.
        let unreachable = "http://127.0.0.1:1";
        let variables = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", unreachable)];
        let environment = environment(&variables)
            .with_http_send(crate::http::identity::IdentityServices::OfProcess);
        let keys = Keys::find(environment, None).unwrap();
        let error = keys.get().await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied);
        assert!(error.message.contains("anonymous=true"), "{error}");
        assert!(started.elapsed() < WAIT + Duration::from_secs(2));
    }

    #[tokio::test]
    async fn half_a_key_is_refused() {
        let half = environment(&[("AWS_ACCESS_KEY_ID", "A")]);
        let error = Keys::find(half, None).err().unwrap();
        assert!(error.message.contains("only one of"), "{error}");
        let whole = [("AWS_ACCESS_KEY_ID", "A"), ("AWS_SECRET_ACCESS_KEY", "s")];
        let keys = Keys::find(environment(&whole), None).unwrap();
        assert_eq!(keys.get().await.unwrap().access_key_id, "A");
    }

    /// A credentials file that is rewritten each time it is read.
    #[derive(Debug, Default)]
    struct Rotating(std::sync::atomic::AtomicUsize);

    impl FileRead for Rotating {
        async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
            if path != "/h/.aws/credentials" {
                return Err(reqsign_core::Error::unexpected("no such file"));
            }
            let read = self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let text =
                format!("[default]\naws_access_key_id = K{read}\naws_secret_access_key = s\n");
            Ok(text.into())
        }
    }

    #[tokio::test]
    async fn refused_keys_are_read_again_but_not_all_the_time() {
        let rotating = environment(&[]).with_file_read(Rotating::default());
        let keys = Keys::find(rotating, None).unwrap();
        let first = keys.get().await.unwrap();
        assert!(!keys.renew().await, "they were read just now");
        keys.last.lock().await.as_mut().unwrap().at -= PAUSE;
        assert!(keys.renew().await);
        assert!(keys.renew().await, "for a request that was sent before");
        assert_ne!(keys.get().await.unwrap().access_key_id, first.access_key_id);
    }
}
