//! Applies changes of the configuration file that need no restart: the sizes of tiers and how much of their
//! disks stays free.

use crate::tier_config;
use forebay_cache::Store;
use forebay_config::{TierSpec, WorkerConfig};
use forebay_service::{Shutdown, config};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{task::spawn_blocking, time::sleep};

/// How often the file is read.
const INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Reload {
    pub(crate) file: PathBuf,
    pub(crate) revision: Option<String>,
    /// As they were applied last.
    pub(crate) tiers: Vec<TierSpec>,
    pub(crate) store: Arc<Store>,
}

impl Reload {
    /// Reads the file again and again until shutdown.
    pub(crate) fn start(mut self, shutdown: &Shutdown) {
        shutdown.spawn(async move {
            let mut last_error = None;
            loop {
                sleep(INTERVAL).await;
                let applied = spawn_blocking(move || {
                    let applied = self.apply();
                    (self, applied)
                });
                // Otherwise the runtime is shutting down.
                let Ok((back, applied)) = applied.await else {
                    return;
                };
                self = back;
                let error = applied.err();
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    tracing::error!(error, "cannot apply the changed configuration");
                }
                last_error = error;
            }
        });
    }

    fn apply(&mut self) -> Result<(), String> {
        let config: WorkerConfig = config::load(Some(&self.file)).map_err(|error| error.0)?;
        if config.revision != self.revision {
            // For the next start.
            return Ok(());
        }
        for tier in config.tiers {
            let known = self.tiers.iter_mut().find(|known| known.dir == tier.dir);
            let Some(known) = known.filter(|known| **known != tier) else {
                continue;
            };
            let resized = self.store.resize(&tier_config(&tier));
            resized.map_err(|error| error.to_string())?;
            tracing::info!(dir = %tier.dir.display(), size = %tier.size, "changed the size of a tier");
            *known = tier;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[tokio::test]
    async fn sizes_apply_unless_the_file_is_for_a_successor() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("worker.toml");
        let write = |revision: &str, mib: u64| {
            let (here, size) = (dir.path().display(), mib << 20);
            let text = format!(
                "data_dir = '{here}'\nmaster = 'm:1'\nlisten = '127.0.0.1:0'\nrevision = '{revision}'\n\
                 [[tiers]]\nmedium = 'SSD'\ndir = '{here}/tier'\nsize = {size}\n"
            );
            fs::write(&file, text).unwrap();
        };
        write("one", 64);
        let config: WorkerConfig = config::load(Some(&file)).unwrap();
        let store = crate::open_store(&config, &Shutdown::new()).await.unwrap();
        let mut reload = Reload {
            file: file.clone(),
            revision: config.revision,
            tiers: config.tiers,
            store: store.clone(),
        };
        let mut apply = |revision, mib| {
            write(revision, mib);
            let applied = reload.apply();
            (applied.is_ok(), store.tiers()[0].quota >> 20)
        };
        assert_eq!(apply("one", 32), (true, 32));
        assert_eq!(apply("two", 16), (true, 32), "another tier may be there");
        assert_eq!(apply("one", 1 << 40), (false, 32), "no disk is so large");
        assert_eq!(apply("one", 48), (true, 48));
    }
}
