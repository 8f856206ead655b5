//! Runs the [queue](super::queue) by the clock.

use super::{id_of, queue::Moment};
use crate::dirty::Dirty;
use forebay_client::{Due, Error, Result, Upload};
use forebay_types::{Code, ContentId};
use jiff::Timestamp;
use std::{
    collections::HashMap,
    fs::File,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How often a marker looks whether its data is uploaded.
const INTERVAL: Duration = Duration::from_millis(20);
/// How long it waits for an owner to take its turn.
const OWNER: Duration = Duration::from_secs(20);

pub(super) fn now() -> Moment {
    Moment {
        instant: Instant::now(),
        wall_ns: Timestamp::now().as_nanosecond() as i64,
    }
}

impl Dirty {
    pub(crate) fn due(&self, ask: &Due) -> Vec<ContentId> {
        self.table.lock().due(ask, now())
    }

    /// Gives the data of a marker that is about to be uploaded its turn, and waits until it is published or has failed.
    pub(crate) async fn await_data(&self, marker: &File, to: &Upload) -> Result<()> {
        let (started, id) = (now(), id_of(marker)?);
        let own = self.table.lock().entries.get(&id).map(|it| it.row.since_ns);
        let since_ns = own.unwrap_or(started.wall_ns);
        let mut failures = HashMap::new();
        loop {
            {
                let mut table = self.table.lock();
                let data = table.data_of((to.mount, &to.key), since_ns);
                let data: Vec<_> = data.map(|entry| entry.content).collect();
                if data.is_empty()
                    && !table.is_publishing((to.mount, &to.key), since_ns, Instant::now())
                {
                    return Ok(());
                }
                for id in data {
                    let Some(entry) = table.entries.get_mut(&id) else {
                        continue;
                    };
                    let schedule = &mut entry.schedule;
                    let before = *failures.entry(id).or_insert_with(|| {
                        schedule.is_urgent = true;
                        schedule.failures
                    });
                    let is_ignored = schedule.is_urgent && started.instant.elapsed() > OWNER;
                    if schedule.failures > before || is_ignored {
                        let text = format!(
                            "{} has to follow {}, which is not stored: {}",
                            to.key.escape_ascii(),
                            entry.key().escape_ascii(),
                            entry.error.as_deref().unwrap_or("its FUSE host is busy"),
                        );
                        return Err(Error::new(Code::Unavailable, text));
                    }
                }
            }
            sleep(INTERVAL).await;
        }
    }
}
