//! A repository of the Hugging Face Hub, or of a mirror.

use crate::{
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, DIR_MODE, DefaultValue, FILE_MODE,
        FROZEN, GID, IDLE_TIMEOUT, ISOLATED, NETWORKS, REQUEST_TIMEOUT, RETRIES, RETRY_BUDGET,
        StoreOption, UID, ValueType, cache, endpoint,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, StoreSpec},
};
use forebay_types::{Level, mount_option};

/// The access token.
pub const TOKEN: CredentialKey = CredentialKey::required("HF_TOKEN");

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "hf",
    name: "Hugging Face Hub",
    uri: "hf://org/model@revision",
    authority: Some(Authority::bucket("organization")),
    options: &[
        endpoint("`HF_ENDPOINT`, else the Hugging Face Hub"),
        ANONYMOUS,
        StoreOption::new(
            mount_option::COMMIT,
            ValueType::Text,
            DefaultValue::Described("set by the masters"),
            "The commit that the revision had when it was mounted; to choose one, name it in the URI",
        )
        .not_in_datasets()
        .since(Level::V0_4),
        FILE_MODE,
        DIR_MODE,
        UID,
        GID,
        ISOLATED,
        NETWORKS,
        CA_FILE,
        CONNECT_TIMEOUT,
        REQUEST_TIMEOUT,
        IDLE_TIMEOUT,
        CONNECTIONS,
        RETRIES,
        RETRY_BUDGET,
        FROZEN,
        cache::QUOTA,
        cache::MIN_REPLICAS,
        cache::MAX_REPLICAS,
        cache::MEDIA,
        cache::RULES,
        cache::ROOT,
    ],
    credentials: &[TOKEN, CA_CERTIFICATE],
    federation: None,
    capabilities: Capabilities {
        datasets: true,
        any_key: false,
    },
    example: "hf://distilbert/distilgpt2",
};

/// Whether a URI is one of this store.
pub fn serves(uri: &str) -> bool {
    uri.starts_with("hf://")
}
