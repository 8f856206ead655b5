//! A repository of the Hugging Face Hub at one commit, read as `huggingface_hub` reads it without Xet.

pub use store::commit_of;

use crate::{
    descriptor::Descriptor,
    environment::{self, variable},
    error::Result,
    http::{endpoint, network::Network},
    location::Location,
    options::Options,
    under_store::UnderStore,
};
use forebay_types::{Credentials, mount_option::COMMIT};
use forebay_ufs_spec::hub::{STORE, TOKEN};
use std::sync::Arc;
use token::Token;

mod answer;
mod repository;
mod session;
mod store;
mod token;

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    spec: &STORE,
    open,
    service: None,
};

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
        _ if options.boolean("anonymous") == Some(true) => Token::Fixed(None),
        Some(given) => Token::fixed(given.get(TOKEN.name))?,
        None => Token::of_user(variable)?,
    };
    let url = options.text("endpoint").or_else(|| variable("HF_ENDPOINT"));
    let endpoint = endpoint::parse(url.as_deref().unwrap_or("https://huggingface.co"))?;
    let session =
        session::Session::new(&endpoint, token, Network::of(options, credentials, None)?)?;
    Ok(Arc::new(store::HubStore::new(repository, session, options)))
}
