//! Google Cloud Storage.

use crate::{
    ValueType,
    option::{
        ACL, ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, IDLE_TIMEOUT, LIST_PARALLEL,
        NETWORKS, REQUEST_TIMEOUT, RETRY_BUDGET, STORAGE_CLASS, SYNC_TIMEOUT, TOKEN_ENDPOINT,
        endpoint, identity, of_new_objects, with_mount_options,
    },
    store::{
        Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, StoreSpec, required,
    },
};
use std::sync::LazyLock;

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "gs",
    name: "Google Cloud Storage",
    uri: "gs://bucket/prefix",
    authority: Some(Authority::bucket("bucket")),
    options: LazyLock::new(|| {
        with_mount_options(
            "gs",
            &[
                endpoint("Google Cloud"),
                ANONYMOUS,
                identity(
                    "identity_provider",
                    ValueType::Resource,
                    "With a ServiceAccount: the provider that trusts it, `projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME`",
                ),
                identity(
                    "gke_cluster",
                    ValueType::Resource,
                    "With a ServiceAccount, in place of a provider: this cluster of GKE, `projects/ID/locations/LOCATION/clusters/NAME`",
                ),
                identity(
                    "impersonate",
                    ValueType::Resource,
                    "With a ServiceAccount: email address of the Google service account that it acts as",
                ),
                TOKEN_ENDPOINT,
                identity(
                    "impersonation_endpoint",
                    ValueType::Url,
                    "With `impersonate`: URL of the Service Account Credentials API, if it is not that of Google Cloud",
                ),
                STORAGE_CLASS,
                of_new_objects(
                    "kms_key_name",
                    ValueType::Resource,
                    "Key of Cloud KMS for uploads and copies: `projects/P/locations/L/keyRings/R/cryptoKeys/K`",
                ),
                ACL,
                NETWORKS,
                CA_FILE,
                CONNECT_TIMEOUT,
                REQUEST_TIMEOUT,
                SYNC_TIMEOUT,
                IDLE_TIMEOUT,
                CONNECTIONS,
                LIST_PARALLEL,
                RETRY_BUDGET,
            ],
        )
    }),
    credentials: &[
        CredentialKey::required("GOOGLE_SERVICE_ACCOUNT_KEY"),
        CA_CERTIFICATE,
    ],
    federation: Some(Federation {
        audience: |options| match options.get("gke_cluster") {
            Some(cluster) => gke_pool(cluster).ok_or("gke_cluster"),
            None => Ok(format!(
                "https://iam.googleapis.com/{}",
                required(options, "identity_provider")?
            )),
        },
    }),
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "gs://bucket/prefix --option anonymous=true",
};

/// The workload identity pool of the cluster in the option `gke_cluster`, if that has the right form.
pub fn gke_pool(cluster: &str) -> Option<String> {
    match cluster.split('/').collect::<Vec<_>>()[..] {
        ["projects", project, "locations", _, "clusters", _] => {
            Some(format!("{project}.svc.id.goog"))
        }
        _ => None,
    }
}
