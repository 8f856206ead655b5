//! The `Watch` stream, on which a master reports every change of the namespace.

use crate::{Result, call::error_of, liveness::LivenessProbe, master::Master};
use forebay_proto::{convert::code_of, v1};
use forebay_types::{Level, SessionId};
use std::{future::Future, time::Duration};
use tokio::time::timeout;
use tonic::{Status, Streaming};

/// A stream silent for this long has the master probed. Masters send something, if only a heartbeat, every 5 s.
const SUSPICIOUS: Duration = Duration::from_secs(6);

/// The stream, with a liveness probe of the master that sends it.
pub struct Watch {
    master: Master,
    session: SessionId,
    stream: Streaming<v1::Invalidation>,
    liveness: LivenessProbe,
}

impl Watch {
    /// A stream silent for this long, three heartbeats, is dead.
    pub const SILENCE: Duration = Duration::from_secs(15);

    /// Opens the stream; the master reports every change from then on. `failed` is called after each attempt
    /// that got no answer.
    pub async fn open(
        master: &Master,
        session: SessionId,
        failed: impl Fn() + Sync,
    ) -> Result<Watch> {
        let ask = || {
            let mut metadata = master.metadata();
            let liveness = master.liveness();
            let failed = &failed;
            async move {
                let asked = metadata.watch(v1::WatchRequest {
                    session: session.0,
                    level: Level::HIGHEST.0,
                });
                let stream = liveness.during(asked).await.inspect_err(|status| {
                    // A permanent refusal is an answer.
                    if code_of(status).is_transient() {
                        failed();
                    }
                })?;
                Ok((stream.into_inner(), liveness))
            }
        };
        let (stream, liveness) = master.retrying_in_background("watch", ask).await?;
        Ok(Watch {
            master: master.clone(),
            session,
            stream,
            liveness,
        })
    }

    /// The session by which the leader knows the stream.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The next message; an error says why the stream is over. The master is probed after some silence, or at once
    /// when `suspected` resolves.
    pub async fn next(
        &mut self,
        suspected: impl Future<Output = ()>,
    ) -> std::result::Result<v1::Invalidation, String> {
        match timeout(Watch::SILENCE, self.message(suspected)).await {
            Ok(Some(Ok(Some(message)))) => Ok(message),
            Ok(Some(Ok(None))) => Err("the stream ended".to_owned()),
            Ok(Some(Err(status))) => {
                Err(error_of(&self.master.address(), "watch", &status).message)
            }
            Ok(None) => Err("the master does not answer".to_owned()),
            Err(_) => Err("the stream fell silent".to_owned()),
        }
    }

    /// The next message; none if the master gives no sign of life.
    async fn message(
        &mut self,
        suspected: impl Future<Output = ()>,
    ) -> Option<std::result::Result<Option<v1::Invalidation>, Status>> {
        let Watch {
            stream, liveness, ..
        } = self;
        tokio::select! {
            message = stream.message() => Some(message),
            () = async {
                let _ = timeout(SUSPICIOUS, suspected).await;
                liveness.lost().await;
            } => None,
        }
    }
}
