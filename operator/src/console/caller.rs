//! Asks Kubernetes who is calling, and what it may see. Nothing is cached, so a revoked right ends at once.

use crate::{
    informers::Informers,
    plan::{
        console::{Allowed, Grant, namespace_of, provisioned},
        dataset::volume,
        name::Key,
    },
};
use forebay_console::{NAME, Refusal, TOKEN_HEADER};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderMap, StatusCode, header::AUTHORIZATION};
use k8s_openapi::api::{
    authentication::v1::{TokenReview, TokenReviewSpec, UserInfo},
    authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
};
use kube::{Api, Client, api::PostParams};
use std::collections::BTreeSet;

/// Objects that are reviewed one by one. With more, only rights to a whole namespace count.
const MAX_NAMED: usize = 200;
const PARALLEL: usize = 16;
/// Under this key, the audit log of Kubernetes has the id of a token, too.
const TOKEN_ID: &str = "authentication.kubernetes.io/credential-id";

pub(super) struct Caller {
    pub(super) who: String,
    /// Empty for a user.
    pub(super) namespace: String,
    pub(super) grant: Grant,
}

fn unauthorized() -> Refusal {
    Refusal::new(
        StatusCode::UNAUTHORIZED,
        "the token is missing, expired or not for the console: use 'kubectl forebay'",
    )
}

fn unavailable(error: &kube::Error) -> Refusal {
    tracing::warn!(%error, "cannot have a caller of the console reviewed");
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "Kubernetes cannot review your access: see the log of the operator",
    )
}

pub(super) async fn of(
    client: &Client,
    informers: &Informers,
    headers: &HeaderMap,
) -> Result<Caller, Refusal> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let own = text(TOKEN_HEADER);
    let token = own.or_else(|| text(AUTHORIZATION.as_str())?.strip_prefix("Bearer "));
    let spec = TokenReviewSpec {
        token: Some(
            token
                .filter(|token| !token.is_empty())
                .ok_or_else(unauthorized)?
                .to_owned(),
        ),
        audiences: own.map(|_| vec![NAME.to_owned()]),
    };
    let review = TokenReview {
        spec,
        ..TokenReview::default()
    };
    let review = Api::all(client.clone())
        .create(&PostParams::default(), &review)
        .await
        .map_err(|error| unavailable(&error))?;
    let status = review
        .status
        .filter(|status| status.authenticated == Some(true))
        .ok_or_else(unauthorized)?;
    let user = status.user.as_ref().ok_or_else(unauthorized)?;
    let ids = user
        .extra
        .as_ref()
        .and_then(|extra| extra.get(TOKEN_ID))
        .into_iter()
        .flatten();
    let who = user
        .username
        .iter()
        .chain(ids)
        .cloned()
        .collect::<Vec<_>>()
        .join(" ");
    if own.is_some() {
        let namespace = namespace_of(&status).ok_or_else(unauthorized)?;
        return Ok(Caller {
            who,
            namespace: namespace.to_owned(),
            grant: Grant::of_namespace(namespace),
        });
    }
    let clusters = informers
        .clusters
        .state()
        .iter()
        .map(|cluster| Key::of(&**cluster))
        .collect();
    let volumes = informers.volumes.matching(volume::is_of_user);
    let mut datasets = informers.dataset_keys();
    datasets.extend(provisioned(&volumes).map(|(claim, ..)| Key::new(claim.namespace, "")));
    let grant = Grant {
        clusters: allowed(client, user, "cacheclusters", clusters).await?,
        datasets: allowed(client, user, "datasets", datasets).await?,
    };
    Ok(Caller {
        who,
        namespace: String::new(),
        grant,
    })
}

/// The objects that a user may update: asked for all namespaces, then for each, then by name.
async fn allowed(
    client: &Client,
    user: &UserInfo,
    resource: &str,
    mut left: BTreeSet<Key>,
) -> Result<Allowed, Refusal> {
    let mut allowed = Allowed::default();
    for step in 0..3 {
        let widened = left.iter().filter_map(|key| match step {
            0 => Some(Key::new("", "")),
            1 => Some(Key::new(&key.namespace, "")),
            _ => (left.len() <= MAX_NAMED).then(|| key.clone()),
        });
        let reviews = stream::iter(widened.collect::<BTreeSet<_>>())
            .map(|key| review(client, user, resource, key));
        let granted: Vec<_> = reviews
            .buffer_unordered(PARALLEL)
            .try_collect()
            .boxed()
            .await?;
        allowed.0.extend(granted.into_iter().flatten());
        left.retain(|key| !allowed.contains(key));
    }
    Ok(allowed)
}

/// Returns the key if the user may update what it names.
async fn review(
    client: &Client,
    user: &UserInfo,
    resource: &str,
    key: Key,
) -> Result<Option<Key>, Refusal> {
    let UserInfo {
        extra,
        groups,
        uid,
        username,
    } = user.clone();
    let resource_attributes = Some(ResourceAttributes {
        verb: Some("update".to_owned()),
        group: Some("forebay.io".to_owned()),
        resource: Some(resource.to_owned()),
        namespace: Some(key.namespace.clone()),
        name: Some(key.name.clone()),
        ..ResourceAttributes::default()
    });
    let spec = SubjectAccessReviewSpec {
        extra,
        groups,
        uid,
        user: username,
        resource_attributes,
        non_resource_attributes: None,
    };
    let review = SubjectAccessReview {
        spec,
        ..SubjectAccessReview::default()
    };
    let review = Api::all(client.clone())
        .create(&PostParams::default(), &review)
        .await
        .map_err(|error| unavailable(&error))?;
    Ok(review
        .status
        .is_some_and(|status| status.allowed)
        .then_some(key))
}
