//! Follows the `Watch` stream, on which all leases depend.

use super::view::View;
use backon::BackoffBuilder;
use forebay_client::{
    Session, Watch,
    call::{backoff, share},
};
use forebay_proto::v1::CatchUpRequest;
use forebay_types::Ino;
use futures::future::OptionFuture;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// Clients that lost the master together reconnect spread over this time.
const SPREAD: Duration = Duration::from_secs(1);
/// How long the confirmation of a directory's move waits for the kernels to forget its name. That needs the lock of its
/// parent, which a program may hold while it waits for the mover to confirm.
const KERNEL: Duration = Duration::from_millis(100);

/// Follows the stream for ever, opening it again whenever it breaks.
pub(super) async fn run(view: Arc<View>, session: Session, mut stream: Watch) {
    let mut left_at = None;
    loop {
        let why = follow(&view, &session, &mut stream, left_at).await;
        left_at = view.progress.stop().or(left_at);
        tracing::info!(master = %view.master.address(), why, "lost the connection to the master; metadata is not cached until it is restored");
        view.lost();
        stream = reopen(&view, &session).await;
        view.cache.watched();
        let was_lost = view.reachability.opened();
        if was_lost {
            // The kernel may hold names that were shown meanwhile.
            view.invalidate_all();
            tracing::warn!(masters = %view.master.addresses(), "a master is reachable again: names and files are up to date");
        }
    }
}

/// `left_at`: the index that the previous stream has reached, if there was one.
async fn follow(
    view: &View,
    session: &Session,
    stream: &mut Watch,
    mut left_at: Option<u64>,
) -> String {
    loop {
        let message = match stream.next(view.reachability.suspected()).await {
            Ok(message) => message,
            Err(why) => return why,
        };
        if stream.session() != session.id() {
            // The leader would not find the stream whose notices are confirmed, and stop waiting for them.
            return "its session was replaced".to_owned();
        }
        view.progress.note_loss(Ino(message.lost_below));
        if let Some(left_at) = left_at.take() {
            if left_at != message.reported {
                // The receivers have missed the changes between the two streams.
                view.invalidate_all();
            }
            view.progress.restart();
        }
        let confirmed: Vec<_> = message.notices.iter().map(|it| it.serial).collect();
        let has_move = message.notices.iter().any(|it| it.is_move);
        view.apply(message);
        if !confirmed.is_empty() {
            let calls = view.master.calls();
            let session = stream.session().0;
            let kernels = has_move.then(|| timeout(KERNEL, view.passed_on()));
            tokio::spawn(async move {
                OptionFuture::from(kernels).await;
                // If it fails, the writer waits until the leader gives up.
                calls.catch_up(CatchUpRequest { session, confirmed }).await
            });
        }
    }
}

async fn reopen(view: &View, session: &Session) -> Watch {
    view.progress.pause(SPREAD.mul_f64(share())).await;
    let mut waits = backoff().without_max_times().build();
    let failed = || {
        if view.reachability.failed() {
            tracing::warn!(masters = %view.master.addresses(), "no master is reachable: names and files are shown as they were last known");
        }
    };
    loop {
        // Each attempt has its own bounded retries; the pause between attempts only grows to 1 s.
        let id = session.id();
        match timeout(Watch::SILENCE, Watch::open(&view.master, id, failed)).await {
            Ok(Ok(stream)) => return stream,
            Ok(Err(error)) if !error.code.is_transient() => {
                tracing::debug!(%error, "the masters no longer know the session; opening another");
                if let Err(error) = session.renew(id).await {
                    tracing::debug!(%error, "cannot open a session");
                }
            }
            Ok(Err(error)) => tracing::debug!(%error, "the master is still unreachable"),
            Err(_) => tracing::debug!("the master does not answer"),
        }
        view.progress.pause(waits.next().unwrap_or_default()).await;
    }
}
