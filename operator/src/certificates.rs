//! Issues certificates to masters, workers, gateways and FUSE hosts. Every replica of the operator does, whether or
//! not it leads. With the same token, a worker asks whether it will get a successor.

use crate::{
    admission::{Admission, patiently},
    error::{Error, Result, has_code},
    plan::{
        certificate::{
            AUDIENCE, AUTHORITY, Bearer, Refusal, bearer, config_map, controller, member, node,
            operator,
        },
        name::{CLUSTER, Key, MANAGED_BY, MANAGER, Names, instance_of, label, labels, uid},
        succession::{Succession, succession},
    },
};
use forebay_ca::{Authority, Holder, LIFETIME};
use forebay_crds::CacheCluster;
use forebay_proto::{
    access::may_call,
    convert::status,
    v1::{
        IssueRequest, IssueResponse, SuccessionRequest, SuccessionResponse,
        certificates_server::{Certificates, CertificatesServer},
    },
};
use forebay_rpc::{Certificate, Identity, Server, Transport};
use forebay_service::{Shutdown, config::ConfigError};
use forebay_types::{Address, Code};
use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::{DaemonSet, StatefulSet},
        authentication::v1::{TokenReview, TokenReviewSpec},
        core::v1::{Node, Pod, Secret},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client, Resource,
    api::{ListParams, PostParams},
};
use serde::de::DeserializeOwned;
use std::{fmt::Debug, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::sleep};
use tonic::{Request, Response, Status, service::Routes};

/// How often the operator renews its own certificate.
pub(crate) const RENEWAL: Duration = Duration::from_hours(24);
/// Requests that are checked at the same time: each takes some requests to the API server, and anybody can ask.
const AT_ONCE: usize = 16;
/// Longest token. Those of ServiceAccounts have about 1 KiB.
const TOKEN_MOST: usize = 16 << 10;
/// Largest request, in bytes.
const REQUEST_MOST: usize = 2 * TOKEN_MOST;
/// Bytes of a point of the curve P-256, uncompressed.
const PUBLIC_KEY: usize = 65;
/// How long shutdown waits for answers.
const LAST_ANSWERS: Duration = Duration::from_secs(2);

/// The authority, and what it makes of the operator.
pub(crate) struct CertificateAuthority {
    pub(crate) issuer: Arc<Authority>,
    /// How this operator connects to masters.
    pub(crate) transport: Transport,
    /// Where certificates are issued.
    pub(crate) address: Address,
}

/// Settings of the authority.
pub(crate) struct Options {
    pub(crate) listen: SocketAddr,
    /// The operator's own namespace.
    pub(crate) namespace: String,
}

/// Opens the authority, creating it if there is none, and issues certificates until shutdown.
pub(crate) async fn start(
    admission: &Admission,
    options: Options,
    shutdown: &Shutdown,
) -> std::result::Result<CertificateAuthority, ConfigError> {
    let Options { listen, namespace } = options;
    let client = &admission.client;
    let open = || async {
        let authority = authority(client, &namespace).await?;
        let map = config_map(&namespace, authority.certificate());
        admission.apply(&map).await?;
        Ok(authority)
    };
    let authority = patiently("masters, workers and nodes get no certificates", open).await;
    let authority = Arc::new(authority);
    let identity = Arc::new(Identity::default());
    show(&authority, &identity, &namespace);
    let transport = Transport::Tls(identity.clone());
    let server = Server::bind(&Address::Tcp(listen.to_string()), &transport).await?;
    let server = server.guarded(may_call).open();
    let address = server.address().clone();
    let service = Issuer {
        client: client.clone(),
        namespace: namespace.clone(),
        authority: authority.clone(),
        room: Semaphore::new(AT_ONCE),
    };
    let service = CertificatesServer::new(service).max_decoding_message_size(REQUEST_MOST);
    server.serve(Routes::new(service), LAST_ANSWERS, shutdown);
    let issuer = Arc::clone(&authority);
    shutdown.spawn(async move {
        loop {
            sleep(RENEWAL).await;
            show(&authority, &identity, &namespace);
        }
    });
    Ok(CertificateAuthority {
        issuer,
        transport,
        address,
    })
}

/// Gives the operator a new certificate.
fn show(authority: &Authority, identity: &Identity, namespace: &str) {
    let shown = authority
        .equip(&operator(namespace), LIFETIME)
        .map_err(|error| error.to_string())
        .and_then(|[chain, key]| {
            let certificate = Certificate {
                chain,
                key,
                authorities: authority.certificate().to_owned(),
            };
            identity.show(&certificate).map_err(|e| e.to_string())
        });
    if let Err(why) = shown {
        tracing::error!(why, "cannot certify the operator");
    }
}

/// Reads the authority, or creates it. It is never replaced: all certificates would be void.
async fn authority(client: &Client, namespace: &str) -> Result<Authority> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let what = || format!("Secret {namespace}/{AUTHORITY}");
    let damaged = || Error::Authority(format!("{} is damaged: delete it", what()));
    let there = || async {
        let there = secrets.get_opt(AUTHORITY).await;
        there.map_err(Error::api(format!("cannot read {}", what())))
    };
    if let Some(secret) = there().await? {
        return opened(&secret).ok_or_else(damaged);
    }
    let new = Authority::generate().map_err(|error| Error::Authority(error.to_string()))?;
    let text = |text: &str| ByteString(text.as_bytes().to_vec());
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(AUTHORITY.to_owned()),
            namespace: Some(namespace.to_owned()),
            labels: Some(labels([(MANAGED_BY, MANAGER)])),
            ..ObjectMeta::default()
        },
        type_: Some("kubernetes.io/tls".to_owned()),
        data: Some(
            [
                ("tls.crt".to_owned(), text(new.certificate())),
                ("tls.key".to_owned(), text(&new.key())),
            ]
            .into(),
        ),
        ..Secret::default()
    };
    match secrets.create(&PostParams::default(), &secret).await {
        Ok(_) => Ok(new),
        // Another replica was faster.
        Err(error) if has_code(&error, 409) => {
            let there = there().await?;
            let opened = there.as_ref().and_then(opened);
            opened.ok_or_else(damaged)
        }
        Err(error) => Err(Error::api(format!("cannot create {}", what()))(error)),
    }
}

fn opened(secret: &Secret) -> Option<Authority> {
    let text = |key: &str| String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok();
    Authority::from_pem(&text("tls.crt")?, &text("tls.key")?).ok()
}

struct Issuer {
    client: Client,
    namespace: String,
    authority: Arc<Authority>,
    room: Semaphore,
}

#[tonic::async_trait]
impl Certificates for Issuer {
    async fn issue(
        &self,
        request: Request<IssueRequest>,
    ) -> std::result::Result<Response<IssueResponse>, Status> {
        let IssueRequest {
            token,
            public_key,
            host,
        } = request.into_inner();
        if token.is_empty() || token.len() > TOKEN_MOST || public_key.len() != PUBLIC_KEY {
            let text = "a request has a token of a ServiceAccount and a key of the curve P-256";
            return Err(status(Code::InvalidArgument, text));
        }
        let _room = self.room.acquire().await;
        let holder = match self
            .holder(token)
            .await
            .map(|found| reachable(found, &host))
        {
            Ok(Ok(holder)) => holder,
            Ok(Err(refusal)) => {
                tracing::warn!(%refusal, "refused a certificate");
                return Err(refused(&refusal));
            }
            Err(error) => return Err(status(Code::Unavailable, error.to_string())),
        };
        let certificate = self.authority.issue(&holder, &public_key, LIFETIME);
        let certificate = certificate
            .map_err(|error| status(Code::InvalidArgument, format!("the public key: {error}")))?;
        tracing::info!(principal = %holder.principal, "issued a certificate");
        Ok(Response::new(IssueResponse {
            certificate,
            authorities: self.authority.certificate().to_owned(),
        }))
    }

    async fn succession(
        &self,
        request: Request<SuccessionRequest>,
    ) -> std::result::Result<Response<SuccessionResponse>, Status> {
        let _room = self.room.acquire().await;
        let obstacle = match self.succession_of(request.into_inner().token).await {
            Ok(Ok(Succession::Expected)) => String::new(),
            Ok(Ok(Succession::Prevented(obstacle))) => obstacle,
            Ok(Ok(Succession::Unknown)) => {
                return Err(status(Code::Unavailable, "the pod is not being deleted"));
            }
            Ok(Err(refusal)) => return Err(refused(&refusal)),
            Err(error) => return Err(status(Code::Unavailable, error.to_string())),
        };
        Ok(Response::new(SuccessionResponse { obstacle }))
    }
}

fn refused(refusal: &Refusal) -> Status {
    let code = match refusal {
        Refusal::Token(_) => return Status::unauthenticated(refusal.to_string()),
        Refusal::Never(_) => Code::PermissionDenied,
        Refusal::NotYet(_) => Code::Unavailable,
    };
    status(code, refusal.to_string())
}

/// Refuses a certificate for now that would not be for the host under which others reach its holder: after a pod has
/// got another address, the API server names the old one for a moment.
fn reachable(
    found: std::result::Result<Holder, Refusal>,
    host: &str,
) -> std::result::Result<Holder, Refusal> {
    let found = found?;
    if host.is_empty() || found.hosts.iter().any(|known| known == host) {
        return Ok(found);
    }
    let text = format!("the API server does not know {host} as an address of the pod yet");
    Err(Refusal::NotYet(text))
}

/// What is known of a caller; the outer error: the API server could not be asked.
type Answer<T> = Result<std::result::Result<T, Refusal>>;

/// Returns a refusal as an answer.
macro_rules! answer {
    ($answer:expr) => {
        match $answer {
            Ok(answer) => answer,
            Err(refusal) => return Ok(Err(refusal)),
        }
    };
}

impl Issuer {
    /// Whose token it is, and his pod.
    async fn caller(&self, token: String) -> Answer<(Bearer, Pod)> {
        let review = TokenReview {
            spec: TokenReviewSpec {
                token: Some(token),
                audiences: Some(vec![AUDIENCE.to_owned()]),
            },
            ..TokenReview::default()
        };
        let reviews: Api<TokenReview> = Api::all(self.client.clone());
        let review = reviews.create(&PostParams::default(), &review).await;
        let review = review.map_err(Error::api("cannot have a token reviewed"))?;
        let bearer = answer!(bearer(review.status.as_ref()));
        let pod = answer!(self.pod(&bearer).await?);
        Ok(Ok((bearer, pod)))
    }

    /// Only pods of Forebay learn anything about their node.
    async fn succession_of(&self, token: String) -> Answer<Succession> {
        let (bearer, pod) = answer!(self.caller(token).await?);
        // The group of a pod that is being deleted may be gone.
        if pod.metadata.deletion_timestamp.is_none() {
            answer!(self.holder_of(&bearer, &pod).await?);
        }
        let cluster = answer!(self.labelled_cluster(&pod).await?);
        let name = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
        let name = name.unwrap_or_default();
        let node = Api::<Node>::all(self.client.clone()).get_opt(&name).await;
        let node = node.map_err(Error::api(format!("cannot read node {name}")))?;
        Ok(Ok(succession(&pod, node.as_ref(), &cluster.spec.workers)))
    }

    /// The CacheCluster that the labels of a pod name.
    async fn labelled_cluster(&self, pod: &Pod) -> Answer<CacheCluster> {
        let gone = || Refusal::Never("the pod belongs to no CacheCluster".to_owned());
        let key = answer!(instance_of(&pod.metadata).ok_or_else(gone));
        let api = Api::<CacheCluster>::namespaced(self.client.clone(), &key.namespace);
        let cluster = api.get_opt(&key.name).await;
        let cluster = cluster.map_err(Error::api(format!("cannot read CacheCluster {key}")))?;
        let is_its = |cluster: &CacheCluster| {
            label(&pod.metadata, CLUSTER) == cluster.metadata.uid.as_deref()
        };
        Ok(cluster.filter(is_its).ok_or_else(gone))
    }

    /// Whom the bearer of a token may call himself.
    async fn holder(&self, token: String) -> Answer<Holder> {
        let (bearer, pod) = answer!(self.caller(token).await?);
        self.holder_of(&bearer, &pod).await
    }

    async fn holder_of(&self, bearer: &Bearer, pod: &Pod) -> Answer<Holder> {
        if let Some(node) = node(bearer, pod, &self.namespace) {
            return Ok(node);
        }
        let namespace = &bearer.pod.namespace;
        let owner = answer!(controller(&pod.metadata, &["StatefulSet", "DaemonSet"]));
        let set = if owner.kind == "StatefulSet" {
            self.owner::<StatefulSet>(namespace, &owner.name, &owner.uid)
                .await?
        } else {
            self.owner::<DaemonSet>(namespace, &owner.name, &owner.uid)
                .await?
        };
        let set = answer!(set);
        let owner = answer!(controller(&set, &["CacheCluster"]));
        let cluster = self.owner::<CacheCluster>(namespace, &owner.name, &owner.uid);
        answer!(cluster.await?);
        let names = Names {
            key: Key::new(namespace.clone(), owner.name.clone()),
            uid: owner.uid.clone(),
        };
        Ok(member(pod, &set, &names))
    }

    /// The pod of a token, unless another one has its name by now.
    async fn pod(&self, bearer: &Bearer) -> Answer<Pod> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &bearer.pod.namespace);
        let named = ListParams::default().fields(&format!("metadata.name={}", bearer.pod.name));
        let pods = pods.list(&named).await;
        let pods = pods.map_err(Error::api(format!("cannot read pod {}", bearer.pod)))?;
        let pod = pods.items.into_iter().find(|pod| uid(pod) == bearer.uid);
        Ok(pod.ok_or_else(|| Refusal::Never(format!("pod {} is gone", bearer.pod))))
    }

    /// The metadata of an owner, which must exist: anybody can write an owner reference.
    async fn owner<K>(&self, namespace: &str, name: &str, uid: &str) -> Answer<ObjectMeta>
    where
        K: Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let api: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let what = format!("{} {namespace}/{name}", K::kind(&()));
        let there = api.get_metadata_opt(name).await;
        let there = there.map_err(Error::api(format!("cannot read {what}")))?;
        let there = there.map(|there| there.metadata);
        let there = there.filter(|meta| meta.uid.as_deref() == Some(uid));
        Ok(there.ok_or_else(|| Refusal::Never(format!("there is no {what}"))))
    }
}
