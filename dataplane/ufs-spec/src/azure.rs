//! Azure Blob Storage.

use crate::{
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, DIR_MODE, DefaultValue, FILE_MODE, GID,
        IDLE_TIMEOUT, ISOLATED, LISTING, QUOTA, REQUEST_TIMEOUT, RETRIES, RETRY_BUDGET,
        SYNC_TIMEOUT, StoreOption, UID, ValueType, WRITE, endpoint,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, StoreSpec},
};

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "az",
    name: "Azure Blob Storage",
    uri: "az://container/prefix",
    authority: Some(Authority::bucket("container")),
    options: &[
        endpoint("Azure"),
        ANONYMOUS,
        LISTING,
        StoreOption::new(
            "account",
            ValueType::Text,
            DefaultValue::Described("`AZURE_STORAGE_ACCOUNT_NAME`"),
            "Storage account",
        )
        .selects_service(),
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
        RETRIES,
        RETRY_BUDGET,
    ],
    credentials: &[
        CredentialKey::required("AZURE_STORAGE_ACCOUNT_KEY"),
        CA_CERTIFICATE,
    ],
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "az://container/prefix --option account=storageaccount",
};
