//! Azure Blob Storage.

use crate::{
    DefaultValue, StoreOption, ValueType,
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, IDLE_TIMEOUT, NETWORKS, REQUEST_TIMEOUT,
        RETRY_BUDGET, STORAGE_CLASS, SYNC_TIMEOUT, TOKEN_ENDPOINT, endpoint, identity,
        of_new_objects, with_mount_options,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, StoreSpec},
};
use std::sync::LazyLock;

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "az",
    name: "Azure Blob Storage",
    uri: "az://container/prefix",
    authority: Some(Authority::bucket("container")),
    options: LazyLock::new(|| {
        with_mount_options(
            "az",
            &[
                endpoint("Azure"),
                ANONYMOUS,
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
                STORAGE_CLASS,
                of_new_objects(
                    "encryption_scope",
                    ValueType::Text,
                    "Encryption scope of uploads",
                ),
                NETWORKS,
                CA_FILE,
                CONNECT_TIMEOUT,
                REQUEST_TIMEOUT,
                SYNC_TIMEOUT,
                IDLE_TIMEOUT,
                CONNECTIONS,
                RETRY_BUDGET,
            ],
        )
    }),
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
