//! Azure Blob Storage.

use crate::{
    DefaultValue, StoreOption, ValueType,
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, IDLE_TIMEOUT, NETWORKS, REQUEST_TIMEOUT,
        RETRY_BUDGET, STORAGE_CLASS, SYNC_TIMEOUT, TOKEN_ENDPOINT, endpoint, identity,
        of_new_objects, with_mount_options,
    },
    store::{
        Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, StoreSpec, required,
    },
};
use std::sync::LazyLock;

/// The key of the storage account.
pub const ACCOUNT_KEY: CredentialKey = CredentialKey::alternative("AZURE_STORAGE_ACCOUNT_KEY");
/// A shared access signature.
pub const SAS_TOKEN: CredentialKey = CredentialKey::alternative("AZURE_STORAGE_SAS_TOKEN");
/// The secret of the application in the options `tenant_id` and `client_id`.
pub const CLIENT_SECRET: CredentialKey = CredentialKey::alternative("AZURE_CLIENT_SECRET");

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
                    "With a ServiceAccount or `AZURE_CLIENT_SECRET`: ID of the Microsoft Entra tenant",
                ),
                identity(
                    "client_id",
                    ValueType::Text,
                    "With a ServiceAccount or `AZURE_CLIENT_SECRET`: ID of the application or managed identity",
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
    credentials: &[ACCOUNT_KEY, SAS_TOKEN, CLIENT_SECRET, CA_CERTIFICATE],
    federation: Some(Federation {
        audience: |options| {
            required(options, "tenant_id")?;
            required(options, "client_id")?;
            Ok("api://AzureADTokenExchange".to_owned())
        },
    }),
    capabilities: Capabilities {
        datasets: true,
        any_key: true,
    },
    example: "az://container/prefix --option account=storageaccount",
};
