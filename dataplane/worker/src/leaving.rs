//! Hands the scratch files of a worker that stops to other workers, unless it will return with them.

use crate::engine::Engine;
use forebay_client::{Error, Master, Result};
use forebay_proto::v1::LeaveRequest;
use forebay_types::Code;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How often the leader is asked.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a writer may take to publish a content. Until then, the leader does not know of it.
const PUBLICATION: Duration = Duration::from_secs(3);
/// How often an unchanged obstacle is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Admits new scratch contents until the worker has handed over its last one.
#[derive(Default)]
pub(crate) struct Intake(Mutex<State>);

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Unused,
    /// When the last content came.
    Used(Instant),
    Closed,
}

impl Intake {
    pub(crate) fn admit(&self) -> Result<()> {
        let mut state = self.0.lock();
        if matches!(*state, State::Closed) {
            let text = "the worker of this node is stopping";
            return Err(Error::new(Code::Unavailable, text));
        }
        *state = State::Used(Instant::now());
        Ok(())
    }

    /// Closes, unless a content may have been unpublished at the moment `asked`.
    fn try_close(&self, asked: Instant) -> bool {
        let mut state = self.0.lock();
        let is_quiet = !matches!(*state, State::Used(last) if last + PUBLICATION > asked);
        if is_quiet {
            *state = State::Closed;
        }
        is_quiet
    }
}

/// Returns when the worker may stop, or no master has answered for a minute.
pub(crate) async fn hand_over(engine: &Engine, master: &Master, is_ephemeral: bool) {
    let intake = &engine.drafts.intake;
    let mut logged: Option<(String, Instant)> = None;
    loop {
        let asked = Instant::now();
        if !engine.store.scratch.has_any() && intake.try_close(asked) {
            return;
        }
        let ask = || {
            let request = LeaveRequest {
                worker: engine.sources.own.0,
                cluster: engine.sources.view().topology.cluster.clone(),
                is_ephemeral,
            };
            let mut client = master.scratch();
            async move { client.leave(request).await }
        };
        let answer = match master.retrying("leave", ask).await {
            Ok(answer) => answer.into_inner(),
            Err(error) if is_ephemeral => {
                return tracing::error!(%error, "the scratch files of this worker are lost with its tiers");
            }
            Err(error) => return tracing::debug!(%error, "scratch files stay on the tiers"),
        };
        let obstacle = answer.obstacle;
        if answer.keeps_contents || obstacle.is_empty() && intake.try_close(asked) {
            return;
        }
        let is_logged =
            |(text, at): &(String, Instant)| *text == obstacle && at.elapsed() < LOG_INTERVAL;
        if !obstacle.is_empty() && !logged.as_ref().is_some_and(is_logged) {
            tracing::info!("not stopping yet, because scratch files would be lost: {obstacle}");
            logged = Some((obstacle, asked));
        }
        sleep(INTERVAL).await;
    }
}
