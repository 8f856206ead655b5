//! A repository of the Hugging Face Hub at one commit, read as `huggingface_hub` reads it without Xet (decision 78).

pub use store::commit_of;

use crate::{
    descriptor::Descriptor,
    environment::{self, variable},
    error::{Error, Result},
    http::{endpoint, network::Network},
    location::Location,
    options::Options,
    under_store::UnderStore,
};
use forebay_types::{Code, Credentials, input, mount_option::COMMIT};
use forebay_ufs_spec::hub::{STORE, TOKEN};
use http::HeaderValue;
use std::sync::Arc;

mod answer;
mod repository;
mod session;
mod store;

pub(crate) static DESCRIPTOR: Descriptor = Descriptor { spec: &STORE, open };

fn open(
    location: &Location,
    options: &Options,
    credentials: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let mut repository = repository::Repository::of(location)?;
    repository.revision = options.text(COMMIT).unwrap_or(repository.revision);
    // The token of a Secret goes only where its mount says.
    let environment = credentials.is_none().then(environment::of_process);
    let variable = |name: &str| variable(environment.as_ref()?, name);
    let token = match credentials {
        _ if options.boolean("anonymous") == Some(true) => None,
        Some(given) => given.get(TOKEN.name).map(str::to_owned),
        None => token_of_user(variable),
    };
    let authorization = token
        .as_deref()
        .map(str::trim)
        .filter(|token| !token.is_empty())
        .map(bearer)
        .transpose()?;
    let url = options.text("endpoint").or_else(|| variable("HF_ENDPOINT"));
    let endpoint = endpoint::parse(url.as_deref().unwrap_or("https://huggingface.co"))?;
    let session = session::Session::new(
        &endpoint,
        authorization,
        Network::of(options, credentials, None)?,
    )?;
    Ok(Arc::new(store::HubStore::new(repository, session, options)))
}

/// That of the environment, or else of `hf auth login`.
fn token_of_user(variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let files = [
        ("HF_TOKEN_PATH", ""),
        ("HF_HOME", "/token"),
        ("XDG_CACHE_HOME", "/huggingface/token"),
        ("HOME", "/.cache/huggingface/token"),
    ];
    variable(TOKEN.name).or_else(|| {
        let path = files
            .iter()
            .find_map(|(name, rest)| Some(variable(name)? + rest))?;
        String::from_utf8(input::read(&path).ok()?).ok()
    })
}

fn bearer(token: &str) -> Result<HeaderValue> {
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
        Error::new(
            Code::InvalidArgument,
            "HF_TOKEN has control characters: copy the token again",
        )
    })?;
    value.set_sensitive(true);
    Ok(value)
}
