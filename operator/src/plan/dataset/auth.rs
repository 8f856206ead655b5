//! Gives mounts their credentials: those of a Secret, or the token of a ServiceAccount.

use crate::plan::{
    dataset::{
        Observed, Secret,
        mount::{Standing, Wanted},
    },
    reason::Reason,
};
use forebay_crds::{Auth, Dataset, Mount, Secondary, SecretRef, Store, option_name};
use forebay_seal::SealKey;
use forebay_types::{
    Credentials,
    mount_option::{SECONDARY, SECONDARY_PREFIX},
};
use forebay_ufs_spec::{ANONYMOUS, credentials_for, store_of};
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// A token that a mount needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenSpec {
    /// Name of the ServiceAccount.
    pub account: String,
    /// Always that of a cloud, so the API server does not accept the token.
    pub audience: String,
}

/// Each token, or why the API server did not issue it.
pub type Tokens = BTreeMap<TokenSpec, Result<Credentials, String>>;

/// Where the stores of an object get their credentials.
pub struct Sources<'a> {
    pub namespace: String,
    /// For stores without their own.
    pub default: Option<&'a Auth>,
    /// By name.
    pub secrets: &'a BTreeMap<String, Secret>,
    pub tokens: &'a Tokens,
    /// The key that encrypts credentials for the masters.
    pub key: Option<&'a SealKey>,
}

/// The names of the Secrets that the mounts of a Dataset need.
pub fn secrets(dataset: &Dataset) -> impl Iterator<Item = String> {
    let of_stores = stores(dataset).filter_map(|(_, auth)| Some(auth.secret_ref?.name));
    let of_webhooks = dataset.spec.mounts.iter().filter_map(Mount::webhook_secret);
    of_stores.chain(of_webhooks.map(str::to_owned))
}

/// The tokens that they need.
pub fn tokens(dataset: &Dataset) -> BTreeSet<TokenSpec> {
    stores(dataset)
        .filter_map(|(store, auth)| token(store, auth.service_account_name?).ok())
        .collect()
}

fn stores(dataset: &Dataset) -> impl Iterator<Item = (Store<'_>, Auth)> {
    let stores = dataset.spec.mounts.iter().flat_map(Mount::stores);
    stores.map(|store| (store, store.auth(dataset.spec.auth.as_ref())))
}

/// Adds the credentials of both stores of a mount, encrypted. Its options must be complete.
pub(super) fn add(
    observed: &Observed<'_>,
    mount: &Mount,
    wanted: &mut Wanted,
) -> Result<(), Standing> {
    let sources = Sources {
        namespace: observed.dataset.namespace().unwrap_or_default(),
        default: observed.dataset.spec.auth.as_ref(),
        secrets: observed.secrets,
        tokens: observed.tokens,
        key: observed.key,
    };
    add_from(
        &sources,
        mount.primary(),
        mount.secondary.as_ref().map(Secondary::store),
        wanted,
    )
}

/// Adds the credentials of any stores, encrypted.
pub fn add_from(
    from: &Sources<'_>,
    primary: Store<'_>,
    secondary: Option<Store<'_>>,
    wanted: &mut Wanted,
) -> Result<(), Standing> {
    let mut found = credentials(from, primary, "", wanted)?;
    if let Some(secondary) = secondary {
        let second = credentials(from, secondary, SECONDARY_PREFIX, wanted);
        let second = second.map_err(|standing| match standing {
            Standing::Failed { reason, message } => failed(reason, format!("secondary: {message}")),
            other => other,
        })?;
        if let Some((source, second)) = second {
            let (sources, first) = match found {
                Some((other, first)) => (format!("{other} and {source}"), first),
                None => (source, Credentials::default()),
            };
            found = Some((sources, first.with_secondary(second)));
        }
    }
    let Some((source, credentials)) = found else {
        return Ok(());
    };
    let key = from.key.ok_or_else(|| {
        let text = "the Secret with the encryption key of the cluster does not exist yet";
        failed(Reason::MastersUnavailable, text.to_owned())
    })?;
    let sealed = key.seal(&wanted.clone().spec(), &credentials);
    let sealed =
        sealed.map_err(|error| failed(Reason::SecretTooLarge, format!("{source}: {error}")))?;
    wanted.credentials = Some(sealed);
    Ok(())
}

/// The credentials of a store, and their source for messages. A public store gets an option instead, whose key starts with
/// `prefix`.
fn credentials(
    from: &Sources<'_>,
    store: Store<'_>,
    prefix: &str,
    wanted: &mut Wanted,
) -> Result<Option<(String, Credentials)>, Standing> {
    store
        .check(from.default)
        .map_err(|why| failed(Reason::InvalidMount, why))?;
    let auth = store.auth(from.default);
    if let Some(SecretRef { name }) = auth.secret_ref {
        let known = match from.secrets.get(&name) {
            Some(Secret::Present(all)) => credentials_for(store.uri, all),
            state => return Err(missing(&from.namespace, &name, state)),
        };
        // Beside the credentials of another store, none would stand for the identity of the nodes.
        if wanted.options.contains_key(SECONDARY) && known == Credentials::default() {
            let text = format!(
                "Secret {name} has no credentials for {}: see kubectl explain dataset.spec.auth.secretRef",
                store.uri
            );
            return Err(failed(Reason::InvalidMount, text));
        }
        return Ok(Some((format!("Secret {name}"), known)));
    }
    if let Some(account) = auth.service_account_name {
        let source = format!("ServiceAccount {account}");
        let issued = from.tokens.get(&token(store, account)?);
        let issued = issued.ok_or(Standing::Pending)?.clone();
        let token = issued.map_err(|why| failed(Reason::TokenNotIssued, why))?;
        return Ok(Some((source, token)));
    }
    if auth.anonymous == Some(true) {
        let key = format!("{prefix}{}", ANONYMOUS.key);
        wanted.options.insert(key, true.to_string());
    }
    Ok(None)
}

/// The token that a store needs of a ServiceAccount.
pub fn token(store: Store<'_>, account: String) -> Result<TokenSpec, Standing> {
    let invalid = |text| failed(Reason::InvalidMount, text);
    let federation = store_of(store.uri).and_then(|store| store.federation);
    let federation = federation
        .ok_or_else(|| invalid("this store accepts no ServiceAccount: use secretRef".to_owned()))?;
    let options = store.options();
    let audience = (federation.audience)(&options).map_err(|key| {
        let name = option_name(key);
        invalid(if options.contains_key(key) {
            format!("invalid option {name}: see kubectl explain dataset.spec.mounts.options.{name}")
        } else if key == "identity_provider" {
            format!("serviceAccountName requires the option {name} or gkeCluster")
        } else {
            format!("serviceAccountName requires the option {name}")
        })
    })?;
    Ok(TokenSpec { account, audience })
}

fn failed(reason: Reason, message: String) -> Standing {
    Standing::Failed { reason, message }
}

pub(super) fn missing(namespace: &str, name: &str, secret: Option<&Secret>) -> Standing {
    match secret {
        None | Some(Secret::Loading | Secret::Present(_)) => Standing::Pending,
        Some(Secret::Absent) => Standing::Failed {
            reason: Reason::SecretNotFound,
            message: format!("Secret {name} does not exist in namespace {namespace}: create it"),
        },
        Some(Secret::Unreadable(why)) => Standing::Failed {
            reason: Reason::SecretUnreadable,
            message: format!("Secret {name} in namespace {namespace}: {why}"),
        },
    }
}
