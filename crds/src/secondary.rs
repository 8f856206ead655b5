//! The second under store of a mount, and the policy that moves files between the two.

use crate::{Auth, Delay, OptionValue, Quantity, Store, cache, mount_option};
use forebay_types::{
    duration::spell,
    mount_option::{
        MOVE_BANDWIDTH, MOVE_DELETE_SOURCE_AFTER, MOVE_INCLUDE, MOVE_OLDER_THAN, MOVE_TO,
        SECONDARY, SECONDARY_PREFIX, WRITE, WRITE_OFF,
    },
};
use forebay_ufs_spec::spelling::without_wildcard;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A second under store, whose files appear beside those of the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = mount_option::add_rules)]
#[x_kube(validation = Rule::new("!has(self.options) || !(has(self.options.fileMode) || has(self.options.dirMode) || has(self.options.uid) || has(self.options.gid) || has(self.options.syncTimeout))")
    .message("fileMode, dirMode, uid, gid and syncTimeout apply to both stores: set them in the options of the mount"))]
#[x_kube(validation = Rule::new("!self.uri.startsWith('hf://')")
    .message("a hub cannot be a secondary store: give it a mount of its own"))]
pub struct Secondary {
    /// URI of the store, in the same form as `uri` of the mount. Neither may contain the other.
    #[schemars(schema_with = "mount_option::uri")]
    pub uri: String,
    /// Options of this store. It inherits none from the mount. Owners and permissions are those of the mount.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "mount_option::options")]
    pub options: BTreeMap<String, OptionValue>,
    /// How to authenticate to this store. Defaults to `auth` of the Dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,
    /// `true` never changes this store, so that its files cannot be deleted or renamed. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only: Option<bool>,
}

impl Secondary {
    /// URI, options and authentication.
    pub fn store(&self) -> Store<'_> {
        Store {
            uri: &self.uri,
            options: &self.options,
            auth: self.auth.as_ref(),
            secret_ref: None,
        }
    }

    pub(crate) fn mount_options(&self) -> impl Iterator<Item = (String, String)> {
        let mut own = self.store().options();
        if self.read_only == Some(true) {
            own.insert(WRITE.to_owned(), WRITE_OFF.to_owned());
        }
        let own = own
            .into_iter()
            .map(|(key, value)| (format!("{SECONDARY_PREFIX}{key}"), value));
        own.chain([(SECONDARY.to_owned(), without_wildcard(&self.uri).to_owned())])
    }
}

/// Which files are moved to which store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.include) || self.include.all(glob, !glob.contains(';'))")
    .message("include cannot have ';' in a pattern: use ? in its place"))]
pub struct Move {
    /// `primary` migrates files to `uri`. `secondary` moves them to the secondary store, such as a cheaper tier.
    pub to: MoveTarget,
    /// Only files that were last changed this long ago, such as `90d`. Defaults to any age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older_than: Option<Delay>,
    /// Glob patterns relative to the path of the mount, such as `logs/**`: at most 8. Defaults to all files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "cache::globs")]
    pub include: Vec<String>,
    /// Maximum bytes per second that all workers together copy, such as `200Mi`. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Quantity>,
    /// Deletes the source of a file this long after its copy was verified, such as `24h` or `0s`. Defaults to never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete_source_after: Option<Delay>,
}

/// One of the two stores of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum MoveTarget {
    /// The store of `uri`.
    Primary,
    /// The store of `secondary`.
    Secondary,
}

impl MoveTarget {
    /// As users and masters write it.
    pub fn as_str(self) -> &'static str {
        match self {
            MoveTarget::Primary => "primary",
            MoveTarget::Secondary => "secondary",
        }
    }
}

impl Move {
    pub(crate) fn mount_options(&self) -> impl Iterator<Item = (String, String)> {
        let spelled = |delay: &Delay| spell(delay.length());
        let options = [
            (MOVE_TO, Some(self.to.as_str().to_owned())),
            (MOVE_OLDER_THAN, self.older_than.as_ref().map(spelled)),
            (
                MOVE_INCLUDE,
                (!self.include.is_empty()).then(|| self.include.join(";")),
            ),
            (
                MOVE_BANDWIDTH,
                self.bandwidth.as_ref().map(|it| it.bytes().to_string()),
            ),
            (
                MOVE_DELETE_SOURCE_AFTER,
                self.delete_source_after.as_ref().map(spelled),
            ),
        ];
        options
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
    }
}

/// Progress of the move of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct MoveStatus {
    /// Path of the mount.
    pub path: String,
    /// `Pending`: a run is due. `Running`: one is under way. `Failed`: the last one could not move everything. `Complete`: it
    /// has left nothing to copy, and nothing that is due for deletion.
    pub state: String,
    /// Number of selected files that have no verified copy yet.
    pub remaining_files: u64,
    /// Their total size in bytes.
    pub remaining_bytes: u64,
    /// Number of files that were copied since the leader of the masters was elected.
    pub copied_files: u64,
    /// Their total size in bytes.
    pub copied_bytes: u64,
    /// Number of copied files whose source has not been deleted.
    pub kept_sources: u64,
    /// Number of files that stay in the secondary store, because the primary one has other content under their name.
    pub hidden_files: u64,
    /// Number of files that could not be moved. They are retried.
    pub failed_files: u64,
    /// When the last run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run_time: Option<Time>,
}
