//! Waits for mounts that are being frozen, and shows their progress.

use crate::cluster::shown;
use forebay_client::{Error, Master};
use forebay_proto::v1::freeze_status::State;
use forebay_types::{Code, MountSpec};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Returns at once for a mount without the option.
pub(crate) async fn await_frozen(master: &Master, mount: &MountSpec) -> Result<(), Error> {
    let path = &mount.path;
    let mut last_line = Instant::now();
    while mount.frozen().is_some() {
        let report = master.report().await?;
        let id = report
            .mounts
            .iter()
            .find(|it| it.path == *path)
            .map(|it| it.id);
        let Some(status) = report
            .usage
            .into_iter()
            .find(|it| Some(it.mount) == id)
            .and_then(|it| it.frozen)
        else {
            break;
        };
        if status.state() == State::Frozen {
            eprintln!("{path}: {status}");
            break;
        }
        if let Some((cause, remedy)) = status
            .trouble()
            .filter(|_| status.state() == State::Lost || !status.error.is_empty())
        {
            return Err(Error::new(
                Code::Stale,
                format!("{path}: {}: {remedy}", shown(cause.as_bytes())),
            ));
        }
        if last_line.elapsed() >= PROGRESS_INTERVAL {
            eprintln!("{path}: {status}");
            last_line = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
