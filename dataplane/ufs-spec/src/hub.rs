//! A repository of the Hugging Face Hub, or of a mirror.

use crate::{
    option::{
        ANONYMOUS, CA_FILE, CONNECT_TIMEOUT, CONNECTIONS, IDLE_TIMEOUT, NETWORKS, REQUEST_TIMEOUT,
        RETRY_BUDGET, endpoint, with_mount_options,
    },
    store::{Authority, CA_CERTIFICATE, Capabilities, CredentialKey, StoreSpec},
};
use std::sync::LazyLock;

/// The access token.
pub const TOKEN: CredentialKey = CredentialKey::required("HF_TOKEN");

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "hf",
    name: "Hugging Face Hub",
    uri: "hf://org/model@revision",
    authority: Some(Authority::bucket("organization")),
    options: LazyLock::new(|| {
        with_mount_options(
            "hf",
            &[
                endpoint("`HF_ENDPOINT`, else the Hugging Face Hub"),
                ANONYMOUS,
                NETWORKS,
                CA_FILE,
                CONNECT_TIMEOUT,
                REQUEST_TIMEOUT,
                IDLE_TIMEOUT,
                CONNECTIONS,
                RETRY_BUDGET,
            ],
        )
    }),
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
