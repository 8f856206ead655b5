//! Google Cloud Storage.

use crate::{
    option::{
        ACL, ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, COPIES, DIR_MODE, FILE_MODE, GID,
        IDLE_TIMEOUT, ISOLATED, LIST_PARALLEL, LISTING, LOCKS, NETWORKS, QUOTA, REQUEST_TIMEOUT,
        RETRIES, RETRY_BUDGET, STORAGE_CLASS, SYNC_TIMEOUT, TOKEN_ENDPOINT, UID, ValueType, WRITE,
        cache, endpoint, identity, of_new_objects,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, StoreSpec},
};

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "gs",
    name: "Google Cloud Storage",
    uri: "gs://bucket/prefix",
    authority: Some(Authority::bucket("bucket")),
    options: &[
        endpoint("Google Cloud"),
        ANONYMOUS,
        LISTING,
        identity(
            "identity_provider",
            ValueType::Resource,
            "With a ServiceAccount: the provider that trusts it, `projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME`",
        ),
        TOKEN_ENDPOINT,
        WRITE,
        COPIES,
        LOCKS,
        QUOTA,
        STORAGE_CLASS,
        of_new_objects(
            "kms_key_name",
            ValueType::Resource,
            "Key of Cloud KMS for uploads and copies: `projects/P/locations/L/keyRings/R/cryptoKeys/K`",
        ),
        ACL,
        FILE_MODE,
        DIR_MODE,
        UID,
        GID,
        ISOLATED,
        NETWORKS,
        CA_FILE,
        CONNECT_TIMEOUT,
        REQUEST_TIMEOUT,
        SYNC_TIMEOUT,
        IDLE_TIMEOUT,
        CONNECTIONS,
        LIST_PARALLEL,
        RETRIES,
        RETRY_BUDGET,
        cache::QUOTA,
        cache::MIN_REPLICAS,
        cache::MAX_REPLICAS,
        cache::MEDIA,
        cache::RULES,
        cache::ROOT,
    ],
    credentials: &[
        CredentialKey::required("GOOGLE_SERVICE_ACCOUNT_KEY"),
        CA_CERTIFICATE,
    ],
    federation: Some(Federation {
        audience: "https://iam.googleapis.com/{identity_provider}",
        options: &["identity_provider"],
    }),
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "gs://bucket/prefix --option anonymous=true",
};
