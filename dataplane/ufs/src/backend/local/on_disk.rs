//! The answers of a directory to the questions of [`crate::on_disk`].

use super::{
    file::{failed, mount_of},
    links,
    root::LISTING,
    store::LocalStore,
    threads::ended_early,
    writer::{at, changed},
};
use crate::{
    error::Result,
    on_disk::{Identity, Link},
    under_store::ListPage,
};
use std::path::PathBuf;
use tokio::task::spawn_blocking;

impl LocalStore {
    pub(crate) async fn list_keys(&self, keys: Vec<Vec<u8>>) -> Result<ListPage> {
        let store = self.clone();
        self.threads.run(move || store.find_all(keys)).await
    }

    pub(crate) async fn links(&self, key: &[u8]) -> Result<Vec<Link>> {
        let (root, start, permit) = (
            self.root.clone(),
            self.path_or_root(key)?,
            self.threads.permit().await?,
        );
        // It takes as long as a listing of everything.
        spawn_blocking(move || {
            let _permit = permit;
            links::find(&root, &start)
        })
        .await
        .map_err(ended_early)?
    }

    pub(crate) async fn identity(&self, key: &[u8]) -> Result<Option<Identity>> {
        let (root, path) = (self.root.clone(), self.path_or_root(key)?);
        self.threads
            .run(move || Ok(links::identity(&root, &path)))
            .await
    }

    pub(crate) async fn file_system_at(&self, key: &[u8]) -> Result<Option<String>> {
        let (root, path) = (self.root.clone(), self.path_or_root(key)?);
        self.threads
            .run(move || {
                let nearest = path
                    .ancestors()
                    .find_map(|dir| root.open(dir, LISTING).ok());
                nearest
                    .map(|dir| mount_of(&dir).map_err(|errno| failed("stat", &path, errno)))
                    .transpose()
            })
            .await
    }

    pub(crate) async fn real_root(&self) -> Result<Option<PathBuf>> {
        let root = self.root.clone();
        self.threads
            .run(move || Ok(root.canonicalize(&root.path).ok()))
            .await
    }

    pub(crate) async fn remove_link(&self, key: &[u8]) -> Result<()> {
        let path = self.target(key)?;
        self.change(move |store| {
            if !store.root.is_link(&path) {
                return Err(changed(&path));
            }
            store.require_direct(&path)?;
            store
                .root
                .remove_file(&path)
                .map_err(|error| at("delete", &path, &error))
        })
        .await
    }
}
