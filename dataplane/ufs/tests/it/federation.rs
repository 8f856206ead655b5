//! The token of a ServiceAccount is exchanged as AWS, Google and Microsoft document it. One server plays
//! the token service and the store, which accepts only what the service has issued.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use forebay_seal::SealKey;
use forebay_types::{Code, Credentials, MountSpec, SyncPolicy, error::chain};
use forebay_ufs::{UnderStore, UnderStores};
use percent_encoding::percent_decode;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::SeqCst},
};
use std::time::{Duration, Instant};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};

struct Cloud {
    uri: &'static str,
    options: &'static [(&'static str, &'static str)],
    /// The key of the Secret. `None`: the token of a ServiceAccount.
    secret: Option<&'static str>,
    /// Path and fields of a valid exchange.
    path: &'static str,
    fields: &'static [&'static str],
    /// Its response, with `SECONDS` or `DATE` for the expiry.
    response: &'static str,
    /// The header of a request with the temporary credentials.
    proof: &'static str,
}

const OAUTH: &str =
    r#"{"access_token": "temporary", "token_type": "Bearer", "expires_in": SECONDS}"#;

static CLOUDS: [Cloud; 5] = [
    Cloud {
        uri: "s3://b",
        options: &[("role_arn", "arn:aws:iam::123456789012:role/r")],
        secret: None,
        path: "/",
        fields: &[
            "Action=AssumeRoleWithWebIdentity",
            "Version=2011-06-15",
            "RoleArn=arn:aws:iam::123456789012:role/r",
            "RoleSessionName=forebay",
            "WebIdentityToken=trusted",
        ],
        response: "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
            <AccessKeyId>id</AccessKeyId><SecretAccessKey>key</SecretAccessKey><SessionToken>temporary</SessionToken>\
            <Expiration>DATE</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
        proof: "x-amz-security-token: temporary",
    },
    Cloud {
        uri: "gs://b",
        options: &[(
            "identity_provider",
            "projects/1/locations/global/workloadIdentityPools/p/providers/k",
        )],
        secret: None,
        path: "/v1/token",
        fields: &[
            "grant_type=urn:ietf:params:oauth:grant-type:token-exchange",
            "audience=//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/p/providers/k",
            "scope=https://www.googleapis.com/auth/cloud-platform",
            "requested_token_type=urn:ietf:params:oauth:token-type:access_token",
            "subject_token_type=urn:ietf:params:oauth:token-type:jwt",
            "subject_token=trusted",
        ],
        response: OAUTH,
        proof: "authorization: Bearer temporary",
    },
    Cloud {
        uri: "az://b",
        options: &[("tenant_id", "tenant"), ("client_id", "client")],
        secret: None,
        path: "/tenant/oauth2/v2.0/token",
        fields: &[
            "grant_type=client_credentials",
            "client_id=client",
            "scope=https://storage.azure.com/.default",
            "client_assertion_type=urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
            "client_assertion=trusted",
        ],
        response: OAUTH,
        proof: "authorization: Bearer temporary",
    },
    Cloud {
        uri: "gs://b",
        options: &[("gke_cluster", GKE_CLUSTER)],
        secret: None,
        path: "/v1/token",
        fields: GKE_FIELDS,
        response: OAUTH,
        proof: "authorization: Bearer temporary",
    },
    Cloud {
        uri: "gs://b",
        options: &[
            ("gke_cluster", GKE_CLUSTER),
            ("impersonate", "a@p.iam.gserviceaccount.com"),
        ],
        secret: None,
        path: "/v1/token",
        fields: GKE_FIELDS,
        response: OAUTH,
        proof: "authorization: Bearer impersonated",
    },
];

const GKE_CLUSTER: &str = "projects/p/locations/l/clusters/c";
const GKE_FIELDS: &[&str] = &[
    "audience=identitynamespace:p.svc.id.goog:https://container.googleapis.com/v1/projects/p/locations/l/clusters/c",
    "subject_token_type=urn:ietf:params:oauth:token-type:jwt",
    "subject_token=trusted",
];
const IMPERSONATION: &str =
    "POST /v1/projects/-/serviceAccounts/a@p.iam.gserviceaccount.com:generateAccessToken ";

static AZURE_SECRETS: [Cloud; 2] = [
    Cloud {
        uri: "az://b",
        options: &[("tenant_id", "tenant"), ("client_id", "client")],
        secret: Some("AZURE_CLIENT_SECRET"),
        path: "/tenant/oauth2/v2.0/token",
        fields: &[
            "grant_type=client_credentials",
            "client_id=client",
            "scope=https://storage.azure.com/.default",
            "client_secret=trusted",
        ],
        response: OAUTH,
        proof: "authorization: Bearer temporary",
    },
    Cloud {
        uri: "az://b",
        options: &[],
        secret: Some("AZURE_STORAGE_SAS_TOKEN"),
        path: "/none",
        fields: &[],
        response: "",
        proof: "HEAD /b/file?sv=1&sig=a%2Fb ",
    },
];

struct Service {
    cloud: &'static Cloud,
    port: u16,
    exchanges: AtomicU32,
    /// Lifetime of what it issues, in seconds.
    lifetime: u64,
    /// Status and body of its answer to the first exchange.
    outage: (u16, &'static str),
}

impl Service {
    /// Serves until the runtime of the test ends.
    async fn start(cloud: &'static Cloud, lifetime: u64) -> Arc<Service> {
        Service::with_outage(cloud, lifetime, (503, "")).await
    }

    async fn with_outage(
        cloud: &'static Cloud,
        lifetime: u64,
        outage: (u16, &'static str),
    ) -> Arc<Service> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let service = Arc::new(Service {
            cloud,
            port,
            exchanges: AtomicU32::new(0),
            lifetime,
            outage,
        });
        let serving = service.clone();
        tokio::spawn(async move {
            loop {
                serving.respond(listener.accept().await.unwrap().0).await;
            }
        });
        service
    }

    async fn respond(&self, stream: TcpStream) {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap() > 2 {}
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut form = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut form).await.unwrap();
        let form = percent_decode(&form).decode_utf8_lossy();
        let is_valid = self
            .cloud
            .fields
            .iter()
            .all(|field| form.split('&').any(|given| given == *field));
        // Dates end with the year 9999.
        let seconds = self.lifetime.min(200_000_000_000) as i64;
        let expiry = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds);
        let (status, body) = if head.starts_with(IMPERSONATION) && head.contains("Bearer temporary")
        {
            (
                200,
                format!(r#"{{"accessToken": "impersonated", "expireTime": "{expiry}"}}"#),
            )
        } else if !head.starts_with(&format!("POST {} ", self.cloud.path)) {
            (
                if head.contains(self.cloud.proof) {
                    200
                } else {
                    403
                },
                String::new(),
            )
        } else if self.exchanges.fetch_add(1, SeqCst) == 0 {
            (self.outage.0, self.outage.1.to_owned())
        } else if is_valid {
            (
                200,
                self.cloud
                    .response
                    .replace("SECONDS", &self.lifetime.to_string())
                    .replace("DATE", &expiry.to_string()),
            )
        } else {
            (400, form.into_owned())
        };
        let response = format!(
            "HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"e\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(response.as_bytes()).await.unwrap();
    }

    fn store(&self, token: &str, networks: &str) -> Arc<dyn UnderStore> {
        let [store, tokens] =
            ["127.0.0.1", "localhost"].map(|host| format!("http://{host}:{}", self.port));
        let own = [
            ("endpoint", &*store),
            ("token_endpoint", &*tokens),
            ("networks", networks),
        ];
        let is_google = self.cloud.uri.starts_with("gs:");
        let impersonation = is_google.then_some(("impersonation_endpoint", &*tokens));
        let credentials = match self.cloud.secret {
            Some(key) => Credentials::new([(key.to_owned(), token.to_owned())].into()),
            None => Credentials::of_token(token.into()),
        };
        let options = own
            .iter()
            .chain(&impersonation)
            .chain(self.cloud.options)
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let spec = MountSpec {
            path: "/a".into(),
            uri: self.cloud.uri.into(),
            options: options.collect(),
            sync: SyncPolicy::Never,
            credentials: None,
        };
        let key = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&key, [7; 32]).unwrap();
        let sealed = SealKey::read(key.path()).unwrap().seal(&spec, &credentials);
        UnderStores::new(Some(key.path()))
            .unwrap()
            .open(&spec.with(sealed.ok()))
            .unwrap()
    }
}

#[tokio::test]
async fn credentials_are_reused_until_they_are_about_to_expire() {
    for cloud in &CLOUDS {
        let service = Service::start(cloud, 3600).await;
        let store = service.store("trusted", "127.0.0.0/8");
        for _ in 0..3 {
            store.stat(b"file").await.unwrap();
        }
        assert_eq!(service.exchanges.load(SeqCst), 2, "{}", cloud.uri);

        // Those of Azure are renewed 20 s before their end, the others earlier.
        let service = Service::start(cloud, 25).await;
        let started = Instant::now();
        let store = service.store("trusted", "127.0.0.0/8");
        let mut requests = tokio::time::interval(Duration::from_millis(100));
        while service.exchanges.load(SeqCst) < 3 {
            assert!(started.elapsed() < Duration::from_secs(25), "{}", cloud.uri);
            requests.tick().await;
            store.stat(b"file").await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_token_service_that_cannot_reach_the_issuer_is_asked_again() {
    let body = "<ErrorResponse><Error><Code>IDPCommunicationError</Code><Message>Try again.</Message></Error></ErrorResponse>";
    let service = Service::with_outage(&CLOUDS[0], 3600, (400, body)).await;
    let store = service.store("trusted", "127.0.0.0/8");
    store.stat(b"file").await.unwrap();
}

#[tokio::test]
async fn an_absurd_lifetime_does_not_overflow_the_clock() {
    for cloud in &CLOUDS {
        for lifetime in [1 << 40, u64::MAX] {
            let service = Service::start(cloud, lifetime).await;
            let store = service.store("trusted", "127.0.0.0/8");
            store.stat(b"file").await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_refusal_names_the_remedy_and_not_the_token() {
    for cloud in &CLOUDS {
        let service = Service::start(cloud, 3600).await;
        let error = service
            .store("t0ken", "127.0.0.0/8")
            .stat(b"file")
            .await
            .unwrap_err();
        let text = chain(&error);
        assert_eq!(error.code, Code::PermissionDenied, "{text}");
        assert!(
            text.contains("trusts the ServiceAccount") && !text.contains("t0ken"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn an_internal_token_service_is_not_asked() {
    for cloud in &CLOUDS {
        let service = Service::start(cloud, 3600).await;
        let error = service
            .store("trusted", "127.0.0.1")
            .stat(b"file")
            .await
            .unwrap_err();
        assert!(
            chain(&error).contains("localhost is an internal address"),
            "{error:?}"
        );
        assert_eq!(service.exchanges.load(SeqCst), 0);
    }
}

#[tokio::test]
async fn azure_takes_a_client_secret_or_a_shared_access_signature() {
    for (cloud, secret) in AZURE_SECRETS.iter().zip(["trusted\n", "?sv=1&sig=a%2Fb\n"]) {
        let service = Service::start(cloud, 3600).await;
        let stat = async |secret| service.store(secret, "127.0.0.0/8").stat(b"file").await;
        stat(secret).await.unwrap();
        let error = stat("sig=t0ken").await.unwrap_err();
        assert_eq!(error.code, Code::PermissionDenied, "{error}");
        assert!(!chain(&error).contains("t0ken"), "{error:?}");
    }
}

#[tokio::test]
async fn a_refusal_has_the_codes_of_the_service_and_not_its_prose() {
    let body = r#"{"error": "unauthorized_client", "error_codes": [700016], "error_description": "t0ken"}"#;
    for cloud in &CLOUDS[1..] {
        let service = Service::with_outage(cloud, 3600, (400, body)).await;
        let store = service.store("trusted", "127.0.0.0/8");
        let error = store.stat(b"file").await.unwrap_err();
        let text = chain(&error);
        assert_eq!(error.code, Code::PermissionDenied, "{text}");
        assert!(text.contains("unauthorized_client, AADSTS700016"), "{text}");
        assert!(!text.contains("t0ken"), "{text}");
    }
}
