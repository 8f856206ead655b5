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
    ECSCredentialProvider, IMDSv2CredentialProvider, ProcessCredentialProvider,
};
use reqsign_core::{
    Context, ProvideCredentialChain, ProvideCredentialDyn, SigningCredential as _, time::Timestamp,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{sync::Mutex, time::timeout};

/// Maximum time to wait for an identity service.
const WAIT: Duration = Duration::from_secs(8);

/// Refused keys are not looked up again more often than this.
const PAUSE: Duration = Duration::from_secs(5);

/// Keys are not used for the last seconds of their life: the request takes time.
const LAST_MOMENT: Duration = Duration::from_secs(10);
const REMEDY: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or create ~/.aws/credentials (AWS_PROFILE selects the section), or set the option anonymous=true for a public bucket";
const POD_REMEDY: &str = "create a Pod Identity association for the ServiceAccounts of masters and workers, and restart their pods";

/// The keys of a mount. No Debug: it holds secrets.
pub(super) struct Keys {
    environment: Context,
    /// In the order in which they are asked. The failure of one ends the search: the next would be another identity.
    sources: Vec<Source>,
    /// How many of them may be asked: none after the one that has given keys.
    usable: AtomicUsize,
    /// What to do if there are none.
    remedy: &'static str,
    current: RwLock<Option<Arc<Credential>>>,
    /// Locked during a lookup, so that one serves all requests.
    last: Mutex<Option<Lookup>>,
}

type Source = Box<dyn ProvideCredentialDyn<Credential = Credential>>;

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
        let files = DefaultCredentialProvider::builder();
        let process = ProcessCredentialProvider::new();
        let (files, process) = match profile {
            Some(name) => (
                files.no_env().with_profile(name),
                process.with_profile(name),
            ),
            None if is_set("AWS_ACCESS_KEY_ID") != is_set("AWS_SECRET_ACCESS_KEY") => {
                return Err(Error::new(
                    Code::InvalidArgument,
                    "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set: set both or none",
                ));
            }
            None => (files, process),
        };
        let files = files.no_web_identity().no_process().no_ecs().no_imds();
        // Most machines have no such service, which is no failure.
        let machine = ProvideCredentialChain::new().push(IMDSv2CredentialProvider::new());
        let sources: Vec<Source> = vec![
            Box::new(files.build()),
            Box::new(AssumeRoleWithWebIdentityCredentialProvider::new()),
            Box::new(process),
            Box::new(ECSCredentialProvider::new()),
            Box::new(machine),
        ];
        Ok(Keys::new(environment, sources, REMEDY))
    }

    /// Those of the agent that the environment of this pod names, and never those of its node.
    pub(super) fn of_pod(environment: Context) -> Keys {
        Keys::new(
            environment,
            vec![Box::new(ECSCredentialProvider::new())],
            POD_REMEDY,
        )
    }

    fn new(environment: Context, sources: Vec<Source>, remedy: &'static str) -> Keys {
        Keys {
            sources,
            usable: usize::MAX.into(),
            remedy,
            environment,
            current: RwLock::default(),
            last: Mutex::default(),
        }
    }

    /// Temporary keys in exchange for the token of a ServiceAccount (`AssumeRoleWithWebIdentity`).
    pub(super) fn federated(
        environment: Context,
        options: &Options,
        region: &str,
        token: &str,
    ) -> Keys {
        let provider = AssumeRoleWithWebIdentityCredentialProvider::new()
            .with_role_arn(options.text("role_arn").unwrap_or_default())
            .with_role_session_name("forebay".to_owned())
            .with_subject_token(token)
            .with_region(region.to_owned())
            .with_regional_sts_endpoint();
        let regional = || format!("https://sts.{region}.{}", super::domain(region));
        let provider =
            provider.with_sts_endpoint(options.text("token_endpoint").unwrap_or_else(regional));
        Keys::new(environment, vec![Box::new(provider)], FEDERATION_REMEDY)
    }

    /// Valid keys. They are replaced two minutes before they expire, and serve on while that fails.
    pub(super) async fn get(&self) -> Result<Arc<Credential>> {
        if let Some(known) = self.valid() {
            return Ok(known);
        }
        let mut last = match (self.last.try_lock(), self.unexpired()) {
            (Ok(last), _) => last,
            (Err(_), Some(old)) => return Ok(old),
            (Err(_), None) => self.last.lock().await,
        };
        let was_tried = last.as_ref().is_some_and(|last| last.at.elapsed() < PAUSE);
        if let Some(known) = self
            .valid()
            .or_else(|| self.unexpired().filter(|_| was_tried))
        {
            return Ok(known);
        }
        let found = self.look_up().await;
        *last = Some(Lookup {
            at: Instant::now(),
            changed: false,
        });
        found.or_else(|error| {
            let old = self.unexpired();
            if old.is_some() {
                tracing::warn!(%error, "cannot renew the credentials; using the present ones until they expire");
            }
            old.ok_or(error)
        })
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

    fn unexpired(&self) -> Option<Arc<Credential>> {
        let current = self.current.read().clone();
        current.filter(|keys| keys.is_valid_at(Timestamp::now() + LAST_MOMENT))
    }

    async fn ask_sources(&self) -> reqsign_core::Result<Option<Credential>> {
        for (number, source) in (1..=self.usable.load(Relaxed)).zip(&self.sources) {
            if let Some(found) = source.provide_credential_dyn(&self.environment).await? {
                self.usable.store(number, Relaxed);
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    async fn look_up(&self) -> Result<Arc<Credential>> {
        let remedy = self.remedy;
        let found = timeout(WAIT, self.ask_sources()).await;
        if matches!(found, Ok(Ok(None)) | Err(_)) && self.current.read().is_some() {
            let text = "cannot renew the credentials for S3: their source does not give any now";
            return Err(Error::new(Code::Unavailable, text));
        }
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

    #[tokio::test(start_paused = true)]
    async fn a_machine_without_an_identity_service_says_so_soon() {
        let started = tokio::time::Instant::now();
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

    /// Gives keys once, which are good for so many seconds, and then fails.
    #[derive(Debug)]
    struct Once(&'static str, u64, AtomicUsize);

    impl reqsign_core::ProvideCredential for Once {
        type Credential = Credential;

        async fn provide_credential(
            &self,
            _: &Context,
        ) -> reqsign_core::Result<Option<Credential>> {
            Ok((self.2.fetch_add(1, Relaxed) == 0).then(|| Credential {
                access_key_id: self.0.to_owned(),
                secret_access_key: "s".to_owned(),
                session_token: None,
                expires_in: Some(Timestamp::now() + Duration::from_secs(self.1)),
            }))
        }
    }

    #[tokio::test]
    async fn a_failed_renewal_leaves_the_old_keys_and_never_gives_those_of_the_node() {
        for (seconds, expected) in [(100, Ok("pod".to_owned())), (1, Err(Code::Unavailable))] {
            let mut keys = Keys::find(environment(&[]), None).unwrap();
            keys.sources = vec![
                Box::new(Once("pod", seconds, 0.into())),
                Box::new(Once("node", 3600, 0.into())),
            ];
            assert_eq!(keys.get().await.unwrap().access_key_id, "pod");
            // As if the pause were over.
            *keys.last.lock().await = None;
            let again = keys.get().await.map(|keys| keys.access_key_id.clone());
            assert_eq!(again.map_err(|error| error.code), expected);
        }
    }

    /// The agent of EKS Pod Identity, and the file with the token of the pod.
    #[derive(Debug)]
    struct Agent;

    impl FileRead for Agent {
        async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
            assert_eq!(path, "/token");
            Ok(b"of-pod\n".into())
        }
    }

    #[tokio::test]
    async fn pod_identity_asks_the_agent_of_its_environment_and_nothing_else() {
        use std::io::{BufRead as _, BufReader, Write as _};
        let agent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/v1/credentials", agent.local_addr().unwrap());
        let serve = std::thread::spawn(move || {
            let mut socket = BufReader::new(agent.accept().unwrap().0);
            let mut head = String::new();
            while socket.read_line(&mut head).unwrap() > 2 {}
            let body = r#"{"AccessKeyId": "pod", "SecretAccessKey": "s", "Token": "t", "AccountId": "1", "Expiration": "2999-01-01T00:00:00Z"}"#;
            write!(
                socket.get_mut(),
                "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}"
            )
            .unwrap();
            head
        });
        let variables = [
            ("AWS_ACCESS_KEY_ID", "other"),
            ("AWS_SECRET_ACCESS_KEY", "s"),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/token"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url),
        ];
        let keys = |variables| {
            let services = crate::http::identity::IdentityServices::OfProcess;
            Keys::of_pod(
                environment(variables)
                    .with_file_read(Agent)
                    .with_http_send(services),
            )
        };
        assert_eq!(keys(&variables).get().await.unwrap().access_key_id, "pod");
        let head = serve.join().unwrap();
        assert!(
            head.starts_with("GET /v1/credentials ") && head.contains("authorization: of-pod\r"),
            "{head}"
        );
        let without_agent = keys(&variables[..2]).get().await.unwrap_err();
        assert!(
            without_agent.message.contains("association"),
            "{without_agent}"
        );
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
