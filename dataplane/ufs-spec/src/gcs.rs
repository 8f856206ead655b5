//! Google Cloud Storage.

use crate::{
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, DIR_MODE, FILE_MODE, GID, IDLE_TIMEOUT,
        ISOLATED, LIST_PARALLEL, LISTING, QUOTA, REQUEST_TIMEOUT, RETRIES, RETRY_BUDGET,
        SYNC_TIMEOUT, UID, WRITE, endpoint,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, StoreSpec},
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
        WRITE,
        QUOTA,
        FILE_MODE,
        DIR_MODE,
        UID,
        GID,
        ISOLATED,
        CA_FILE,
        CONNECT_TIMEOUT,
        REQUEST_TIMEOUT,
        SYNC_TIMEOUT,
        IDLE_TIMEOUT,
        CONNECTIONS,
        LIST_PARALLEL,
        RETRIES,
        RETRY_BUDGET,
    ],
    credentials: &[
        CredentialKey::required("GOOGLE_SERVICE_ACCOUNT_KEY"),
        CA_CERTIFICATE,
    ],
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "gs://bucket/prefix --option anonymous=true",
};
