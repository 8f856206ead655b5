//! How a mount authenticates to its under store.

use crate::{SecretRef, mount_option};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Exactly one of `secretRef`, `serviceAccountName` and `anonymous`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.secretRef), has(self.serviceAccountName), has(self.anonymous) && self.anonymous].exists_one(x, x)")
        .message("requires exactly one of secretRef, serviceAccountName and anonymous: true"),
)]
pub struct Auth {
    /// Secret with the credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(description = mount_option::secret_description())]
    pub secret_ref: Option<SecretRef>,
    /// ServiceAccount in the same namespace. Its tokens are exchanged for temporary
    /// credentials of the identity in the options: `roleArn` for s3, `identityProvider` for gs,
    /// `tenantId` and `clientId` for az. The author of this object must be allowed to create its tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = "^[a-z0-9][-.a-z0-9]*$"))]
    pub service_account_name: Option<String>,
    /// `true` sends unsigned requests, for public buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anonymous: Option<bool>,
}
