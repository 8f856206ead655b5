//! Requests and renews the tokens of the ServiceAccounts that Datasets and CacheClusters name.

use crate::{
    clock,
    error::{Error, Result},
    plan::dataset::auth::{TokenSpec, Tokens},
};
use forebay_types::Credentials;
use k8s_openapi::{
    api::{
        authentication::v1::{TokenRequest, TokenRequestSpec},
        core::v1::ServiceAccount,
    },
    jiff::{SignedDuration, Timestamp},
};
use kube::{Api, Client, api::PostParams};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// The longest lifetime that EKS issues. The API server may shorten it.
const LIFETIME: SignedDuration = SignedDuration::from_hours(24);
/// A token is renewed after this part of its lifetime; the rest covers an outage of the operator.
const RENEWAL_DIVISOR: i32 = 4;

#[derive(Clone)]
struct Token {
    credentials: Credentials,
    renew_at: Timestamp,
}

pub(crate) struct TokenCache {
    client: Client,
    /// By the uid of the object that needs them.
    issued: Mutex<BTreeMap<String, BTreeMap<TokenSpec, Token>>>,
}

impl TokenCache {
    pub(crate) fn new(client: Client) -> TokenCache {
        TokenCache {
            client,
            issued: Mutex::default(),
        }
    }

    /// The tokens of an object. The periodic reconciliation calls this often enough to renew them.
    pub(crate) async fn of(
        &self,
        uid: &str,
        namespace: &str,
        wanted: BTreeSet<TokenSpec>,
    ) -> Tokens {
        let mut before = self.issued.lock().remove(uid).unwrap_or_default();
        let mut tokens = Tokens::new();
        let mut kept = BTreeMap::new();
        for spec in wanted {
            let token = match before.remove(&spec) {
                Some(token) if clock::now() < token.renew_at => Ok(token),
                _ => self.request(namespace, &spec).await,
            };
            if let Ok(token) = &token {
                kept.insert(spec.clone(), token.clone());
            }
            tokens.insert(
                spec,
                token
                    .map(|token| token.credentials)
                    .map_err(|e| e.to_string()),
            );
        }
        if !kept.is_empty() {
            self.issued.lock().insert(uid.to_owned(), kept);
        }
        tokens
    }

    /// Forgets a deleted object.
    pub(crate) fn forget(&self, uid: &str) {
        self.issued.lock().remove(uid);
    }

    async fn request(&self, namespace: &str, spec: &TokenSpec) -> Result<Token> {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client.clone(), namespace);
        let request = TokenRequest {
            spec: TokenRequestSpec {
                audiences: vec![spec.audience.clone()],
                expiration_seconds: Some(LIFETIME.as_secs()),
                bound_object_ref: None,
            },
            ..TokenRequest::default()
        };
        let issued = accounts
            .create_token_request(&spec.account, &PostParams::default(), &request)
            .await;
        let what = format!(
            "cannot request a token of ServiceAccount {namespace}/{}",
            spec.account
        );
        let issued = issued.map_err(Error::api(what))?;
        let lifetime = issued
            .spec
            .expiration_seconds
            .map_or(LIFETIME, SignedDuration::from_secs);
        Ok(Token {
            credentials: Credentials::of_token(issued.status.map_or_default(|status| status.token)),
            renew_at: clock::now() + lifetime / RENEWAL_DIVISOR,
        })
    }
}
