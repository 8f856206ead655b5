//! Azure Blob Storage.

use crate::{
    events::EVENTS,
    moving,
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, COPIES, DIR_MODE, DefaultValue,
        FILE_MODE, GID, IDLE_TIMEOUT, ISOLATED, LISTING, LOCKS, NETWORKS, QUOTA, REQUEST_TIMEOUT,
        RETRIES, RETRY_BUDGET, STORAGE_CLASS, SYNC_TIMEOUT, StoreOption, TOKEN_ENDPOINT, UID,
        ValueType, WRITE, cache, endpoint, identity, of_new_objects,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, StoreSpec},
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
        identity(
            "tenant_id",
            ValueType::Text,
            "With a ServiceAccount: ID of the Microsoft Entra tenant",
        ),
        identity(
            "client_id",
            ValueType::Text,
            "With a ServiceAccount: ID of the application or managed identity that trusts it",
        ),
        TOKEN_ENDPOINT,
        WRITE,
        COPIES,
        LOCKS,
        QUOTA,
        STORAGE_CLASS,
        of_new_objects(
            "encryption_scope",
            ValueType::Text,
            "Encryption scope of uploads",
        ),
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
        RETRIES,
        RETRY_BUDGET,
        EVENTS,
        moving::SECONDARY,
        moving::TO,
        moving::OLDER_THAN,
        moving::INCLUDE,
        moving::BANDWIDTH,
        moving::DELETE_SOURCE_AFTER,
        cache::QUOTA,
        cache::MIN_REPLICAS,
        cache::MAX_REPLICAS,
        cache::MEDIA,
        cache::RULES,
        cache::ROOT,
    ],
    credentials: &[
        CredentialKey::required("AZURE_STORAGE_ACCOUNT_KEY"),
        CA_CERTIFICATE,
    ],
    federation: Some(Federation {
        audience: "api://AzureADTokenExchange",
        options: &["tenant_id", "client_id"],
    }),
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "az://container/prefix --option account=storageaccount",
};
