//! Checks whether a slow master is alive, but only while a caller waits: idle connections cost next
//! to nothing, however many there are.

use forebay_proto::{
    convert::status,
    v1::{HelloRequest, raft_client::RaftClient},
};
use forebay_types::Code;
use std::{future::Future, pin::pin, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};
use tonic::{Status, transport::Channel};

/// How long a call may take before the master is checked …
const PATIENCE: Duration = Duration::from_millis(300);
/// … and how long that check may take. Together as long as an election takes. A master that was
/// only slow is found again by the hints of the others.
const ANSWER: Duration = Duration::from_millis(500);

/// The liveness of one master. Clones share the results.
#[derive(Clone, Debug)]
pub(crate) struct LivenessProbe {
    channel: Channel,
    /// Time and result of the last check. Locked during a check, so that one serves all callers.
    checked: Arc<tokio::sync::Mutex<Option<(Instant, bool)>>>,
}

impl LivenessProbe {
    pub(crate) fn new(channel: Channel) -> LivenessProbe {
        LivenessProbe {
            channel,
            checked: Arc::default(),
        }
    }

    /// Waits for a call; fails with `Unavailable` when the master is not responding.
    pub(crate) async fn during<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut call = pin!(call);
        if let Ok(answer) = timeout(PATIENCE, &mut call).await {
            return answer;
        }
        // Boxed, because it is large and few calls need it.
        let lost = Box::pin(self.lost());
        tokio::select! {
            answer = &mut call => answer,
            () = lost => Err(status(Code::Unavailable, "the master is not responding")),
        }
    }

    /// Resolves when the master is not responding.
    pub(crate) async fn lost(&self) {
        while self.is_alive().await {
            tokio::time::sleep(PATIENCE).await;
        }
    }

    pub(crate) async fn is_alive(&self) -> bool {
        let started = Instant::now();
        let mut checked = self.checked.lock().await;
        if let Some((at, is_alive)) = *checked
            && at >= started
        {
            return is_alive;
        }
        let at = Instant::now();
        let mut master = RaftClient::new(self.channel.clone());
        // An error response is a sign of life, too. If the connection is broken, the call itself
        // fails.
        let is_alive = timeout(ANSWER, master.hello(HelloRequest::default()))
            .await
            .is_ok();
        *checked = Some((at, is_alive));
        is_alive
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_proto::convert::code_of;
    use forebay_rpc::Dialer;
    use forebay_types::Address;
    use futures::future::{join, pending};

    #[tokio::test]
    async fn who_waits_for_a_master_that_hangs_is_told_and_others_are_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.sock");
        // Accepts connections but never reads.
        let _stopped = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let probe = LivenessProbe::new(Dialer::new().channel(&Address::Unix(path)));
        let answer = probe.during(async { Ok(7) }).await;
        assert_eq!(answer.unwrap(), 7);
        assert!(probe.checked.lock().await.is_none(), "no caller waited");
        let started = Instant::now();
        let wait = || probe.during(pending::<Result<(), Status>>());
        let (one, other) = join(wait(), wait()).await;
        for answer in [one, other] {
            assert_eq!(code_of(&answer.unwrap_err()), Code::Unavailable);
        }
        let took = started.elapsed();
        assert!(took >= PATIENCE + ANSWER);
        let checked = probe.checked.lock().await.unwrap();
        assert!(!checked.1 && checked.0 < started + took, "checked for both");
    }
}
