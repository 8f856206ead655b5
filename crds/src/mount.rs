//! Under stores in the directory tree of a Dataset.

use crate::{Auth, Events, Move, OptionValue, Secondary, Store, SyncPolicy, mount_option};
use forebay_types::MountSpec;
use forebay_types::mount_option::{EVENTS, FROZEN, MARKERS, STRICT, STRICT_OFF, STRICT_ON};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An under store and its path in the Dataset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = mount_option::add_rules)]
#[x_kube(validation = Rule::new("!has(self.auth) || !has(self.secretRef)").message("can have only one of auth and secretRef"))]
#[x_kube(validation = Rule::new("!has(self.events) || (has(self.events.sqs) ? self.uri.startsWith('s3://') : has(self.events.pubsub) ? self.uri.startsWith('gs://') : !has(self.events.azureQueue) || self.uri.startsWith('az://'))")
    .message("events must match uri: sqs is for s3://, pubsub for gs:// and azureQueue for az://"))]
#[x_kube(validation = Rule::new("!has(self.frozenDigest) || has(self.frozen)").message("frozenDigest requires frozen"))]
#[x_kube(validation = Rule::new("!has(self.move) || has(self.secondary)").message("move requires secondary: set or remove both"))]
#[x_kube(validation = Rule::new("!has(self.move) || !has(self.secondary) || !has(self.secondary.readOnly) || !self.secondary.readOnly || (self.move.to == 'primary' && !has(self.move.deleteSourceAfter))")
    .message("with secondary.readOnly, move.to must be primary, and move.deleteSourceAfter must not be set"))]
#[x_kube(validation = Rule::new("!(has(self.frozen) || self.uri.startsWith('hf://')) || !has(self.secondary) && !has(self.events)")
    .message("secondary and events cannot be used with frozen or hf://, whose files do not change"))]
#[x_kube(validation = Rule::new("!has(self.frozen) || !has(self.options) || !has(self.options.listing) || self.options.listing")
    .message("frozen needs a listing: remove the option listing"))]
#[x_kube(validation = Rule::new("!self.uri.startsWith('hf://') || self.uri.matches('^hf://[^/]+/[^/@]') && !self.uri.matches('^hf://((datasets|models)/[^/]*/?$|(dataset|model|spaces|buckets|kernels)/)|@(/|$)')")
    .message("uri must be hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and /DIRECTORY may follow"))]
#[x_kube(validation = Rule::new("self.uri != 'scratch:' || !(has(self.options) || has(self.auth) || has(self.secretRef) || has(self.strict) || has(self.markers) || has(self.frozen) || has(self.events) || has(self.secondary))")
    .message("a scratch mount has no store: give it only uri and path"))]
pub struct Mount {
    /// Absolute path at which the under store appears in the Dataset, such as `/models/llama`. A
    /// mount can be inside another one and hides the files at its path. Defaults to `/`.
    #[serde(default = "root")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = Rule::new(r"self == '/' || (self.matches('^(/[^/]+)+$') && !self.matches('/[.][.]?(/|$)'))")
        .message("must be an absolute path without . and .., such as / or /models/llama"))]
    pub path: String,
    /// URI of the under store.
    #[schemars(
        schema_with = "mount_option::mount_uri",
        description = mount_option::uri_description()
    )]
    pub uri: String,
    /// Options of the store, such as `{region: eu-central-1, connections: 64}`. Credentials are not
    /// accepted here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "mount_option::options")]
    pub options: BTreeMap<String, OptionValue>,
    /// How to authenticate to the store. Defaults to `auth` of the Dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,
    /// Deprecated: use `auth.secretRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretRef>,
    /// How long cached names, sizes and contents are used before they are compared with the store
    /// again, such as `500ms`, `30s`, `5m` or `12h`. `always` compares on every access, `never`
    /// only when `forebay fs sync` is run. Defaults to `auto`: one minute, and up to an hour in
    /// directories of more than 1,000 files that do not change. While `events` arrive, it is one hour.
    #[serde(default)]
    pub sync: SyncPolicy,
    /// Where metadata is strict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strict: Option<Strict>,
    /// Glob patterns of further files that are revalidated at each open, relative to the mount, such as `**/CURRENT`: at
    /// most 16. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 16),
        inner(length(min = 1, max = 256), pattern("^[^;]*$"))
    )]
    pub markers: Vec<String>,
    /// Lists the store once, and keeps exactly those names and versions, without a copy. The value is any name, such as `v1`;
    /// another one lists the store anew. Defaults to following the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._-]+$')").message("must be letters, digits, '.', '_' and '-'"))]
    pub frozen: Option<String>,
    /// The digest that the frozen list must have, as `status.revisions` shows it. With another list, the Dataset is not ready,
    /// and a new Dataset serves no pod. Defaults to accepting any list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9a-f]{32}$')").message("must be 32 hexadecimal digits, as in status.revisions"))]
    pub frozen_digest: Option<String>,
    /// Source of notifications with which changes in the store of `uri` show at once. Queues are read with the credentials
    /// of that store. Defaults to none: changes show after `sync`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<Events>,
    /// A second store. Pods see the files of both, and write to that of `uri`. Making the former `uri` the secondary store
    /// keeps cached data and open files. Its removal waits until it has no file that the other store lacks. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secondary: Option<Secondary>,
    /// Moves files between the two stores in the background, under unchanged paths. Needs `secondary`, and `write` in the
    /// Dataset. Defaults to moving nothing.
    #[serde(rename = "move", default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<Move>,
}

// The values are not `on` and `off`, which `kubectl` reads as booleans.
/// What the store is asked for at each call. Defaults to `auto`: listings, and at gateways and in table directories also missing
/// names and markers. With `sync: never`, it is nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Strict {
    /// Listings, and at gateways and in table directories also missing names and markers.
    Auto,
    /// All of these in the whole mount.
    Everywhere,
    /// Nothing.
    Nowhere,
}

impl Strict {
    /// The value of the mount option. `None`: its default, which needs no feature level.
    fn option(self) -> Option<&'static str> {
        match self {
            Strict::Auto => None,
            Strict::Everywhere => Some(STRICT_ON),
            Strict::Nowhere => Some(STRICT_OFF),
        }
    }
}

impl Mount {
    /// The store of `uri`.
    pub fn primary(&self) -> Store<'_> {
        Store {
            uri: &self.uri,
            options: &self.options,
            auth: self.auth.as_ref(),
            secret_ref: self.secret_ref.as_ref(),
        }
    }

    /// Whether its files exist only on the workers.
    pub fn is_scratch(&self) -> bool {
        self.uri == MountSpec::SCRATCH
    }

    /// That one, and the secondary store if it has one. A scratch mount has none.
    pub fn stores(&self) -> impl Iterator<Item = Store<'_>> {
        let primary = (!self.is_scratch()).then(|| self.primary());
        primary
            .into_iter()
            .chain(self.secondary.as_ref().map(Secondary::store))
    }

    /// Name of the Secret with the token of its webhook.
    pub fn webhook_secret(&self) -> Option<&str> {
        Some(&self.events.as_ref()?.webhook.as_ref()?.secret_ref.name)
    }

    /// `options`, `frozen`, `events`, `secondary` and `move` as the options that masters know.
    pub fn store_options(&self) -> BTreeMap<String, String> {
        let mut options = self.primary().options();
        options.extend(self.frozen.clone().map(|name| (FROZEN.to_owned(), name)));
        let strict = self.strict.and_then(Strict::option);
        options.extend(strict.map(|value| (STRICT.to_owned(), value.to_owned())));
        if !self.markers.is_empty() {
            options.insert(MARKERS.to_owned(), self.markers.join(";"));
        }
        let events = self.events.as_ref().and_then(Events::option);
        options.extend(events.map(|source| (EVENTS.to_owned(), source)));
        options.extend(self.secondary.iter().flat_map(Secondary::mount_options));
        options.extend(self.moving.iter().flat_map(Move::mount_options));
        options
    }
}

fn root() -> String {
    "/".to_owned()
}

/// Reference to a Secret in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct SecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}
