//! Clusters that share two stores take turns: one moves files between them, or any number change files.
//!
//! A cluster adds a [mark](super::marks) `ACTIVITY-WHO-UNTIL` to the primary store, and then looks for those of others.

use super::{Runner, marks};
use crate::error::{Error, Result};
use forebay_types::{Code, MountId, Side};
use std::time::Duration;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

/// How long others respect a mark, in milliseconds.
const VALID_MS: i64 = 60_000;
/// How long its cluster starts requests. The rest is for those to end, and for clocks that differ.
const USED_MS: i64 = 15_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::change) enum Activity {
    Changing,
    Moving,
}

impl Activity {
    fn name(self) -> &'static str {
        match self {
            Activity::Changing => "changing",
            Activity::Moving => "moving",
        }
    }
}

fn parse(mark: &str) -> Option<(Activity, &str, i64)> {
    let (name, rest) = mark.split_once('-')?;
    let (who, until) = rest.split_once('-')?;
    Some((
        [Activity::Changing, Activity::Moving]
            .into_iter()
            .find(|it| it.name() == name)?,
        who,
        until.parse().ok()?,
    ))
}

fn busy(other: Activity) -> Error {
    let text = match other {
        Activity::Moving => {
            "another cluster is moving files between the stores of this mount: change files there, or after its run"
        }
        Activity::Changing => {
            "another cluster has changed files of these stores within the last minute: try again"
        }
    };
    Error::new(Code::Busy, text)
}

impl Runner {
    /// A second mount of the same stores counts as another cluster, because it has key locks of its own.
    fn who(&self, mount: MountId) -> Result<String> {
        Ok(format!(
            "{:016x}",
            xxh3_64(
                (self.meta.cluster()?.unwrap_or_default() + &self.spec(mount)?.path).as_bytes()
            )
        ))
    }

    fn now_ms(&self) -> i64 {
        self.journal.now_ns() / 1_000_000
    }

    /// Returns the mark, which is removed when it has expired.
    async fn add_turn(
        &self,
        mount: MountId,
        activity: Activity,
        now: i64,
        expired: Vec<String>,
    ) -> Result<String> {
        let store = self.mounts.side(mount, Side::Primary)?;
        let mark = format!(
            "{}-{}-{}",
            activity.name(),
            self.who(mount)?,
            now + VALID_MS
        );
        marks::add(&*store, &mark).await?;
        let own = mark.clone();
        self.shutdown.spawn(async move {
            for mark in expired {
                marks::remove(&*store, &mark).await;
            }
            sleep(Duration::from_millis(VALID_MS as u64)).await;
            marks::remove(&*store, &own).await;
        });
        Ok(mark)
    }

    /// Keeps the turn that a change has just entered until that ends, also if another cluster waits.
    pub(super) async fn in_one_turn<T>(
        &self,
        mount: MountId,
        change: impl Future<Output = T>,
    ) -> T {
        let keep = async {
            while self.has_two_stores(mount) {
                if let Err(error) = self.extend_turn(mount).await {
                    tracing::debug!(%error, "the next request needs a new turn");
                }
                sleep(Duration::from_secs(1)).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            never = keep => never,
            changed = change => changed,
        }
    }

    /// No move can begin while one mark follows another without a gap.
    async fn extend_turn(&self, mount: MountId) -> Result<()> {
        let mut pair = self.pair(mount).await?;
        let taken = &mut pair.entered_ms[Activity::Changing as usize];
        let now = self.now_ms();
        if let Some(before) =
            taken.filter(|before| (USED_MS / 2..VALID_MS / 2).contains(&(now - before)))
        {
            self.add_turn(mount, Activity::Changing, now, Vec::new())
                .await?;
            *taken = (self.now_ms() - before < VALID_MS / 2).then_some(now);
        }
        Ok(())
    }

    /// To be called before a request. `Busy`: it is the turn of another cluster.
    pub(in crate::change) async fn enter(&self, mount: MountId, activity: Activity) -> Result<()> {
        if !self.has_two_stores(mount) {
            return Ok(());
        }
        let mut pair = self.pair(mount).await?;
        let taken = &mut pair.entered_ms[activity as usize];
        let now = self.now_ms();
        if taken.is_some_and(|taken| (0..USED_MS).contains(&(now - taken))) {
            return Ok(());
        }
        let store = self.mounts.side(mount, Side::Primary)?;
        let who = self.who(mount)?;
        let has = |marks: &[String], wanted| {
            marks
                .iter()
                .filter_map(|mark| parse(mark))
                .any(|(activity, other, until)| activity == wanted && other != who && now < until)
        };
        let earlier = marks::list(&*store).await?;
        if has(&earlier, Activity::Moving) {
            return Err(busy(Activity::Moving));
        }
        let mut expired = earlier;
        expired.retain(|mark| parse(mark).is_some_and(|(.., until)| until < now));
        let mark = self.add_turn(mount, activity, now, expired).await?;
        let all = marks::list(&*store).await?;
        if has(&all, Activity::Moving) {
            marks::remove(&*store, &mark).await;
            return Err(busy(Activity::Moving));
        }
        // The mark stays, so the others do not get another turn.
        if activity == Activity::Moving && has(&all, Activity::Changing) {
            return Err(busy(Activity::Changing));
        }
        *taken = Some(now);
        Ok(())
    }

    /// Ends the turn of a move early, unless one of its requests may still arrive.
    pub(in crate::change) async fn leave(&self, mount: MountId) -> Result<()> {
        let mut pair = self.pair(mount).await?;
        let store = self.mounts.side(mount, Side::Primary)?;
        let who = self.who(mount)?;
        if self.fence.has_scopes(mount) {
            return Ok(());
        }
        pair.entered_ms[Activity::Moving as usize] = None;
        let all = marks::list(&*store).await?;
        // Otherwise some may be those of the next leader.
        self.journal.confirm_leadership().await?;
        for mark in all {
            if parse(&mark)
                .is_some_and(|(activity, of, _)| activity == Activity::Moving && of == who)
            {
                marks::remove(&*store, &mark).await;
            }
        }
        Ok(())
    }
}
