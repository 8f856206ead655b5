//! Bugs that are planted to see that the checks find them. Each takes one of the namespace's protections away, at a port.

use crate::{
    chance::up_to,
    scenario::{self, Stores},
    simulate,
    store::Profile,
    writer::{Mode, write},
};
use forebay_types::SyncPolicy;
use std::cell::Cell;

/// A bug has to be found within this many seeds.
const SEEDS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// Requests without an answer are not counted, so a late deletion hits the next upload.
    AnswersAreAssumed,
    /// The journal drops the records of requests under way, so the next leader does not wait for them.
    RequestsAreForgotten,
    /// The journal drops the records that a tiered version was replaced, so it passes for one that no mount has shown.
    ReplacementsAreForgotten,
    /// A volume acknowledges an upload that the masters do not find in the store.
    UploadsAreNotRepeated,
    /// A volume ignores the recall of its lease, and uploads into a directory that is renamed.
    RecallsAreIgnored,
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

impl Bug {
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    pub(crate) fn during<T>(self, work: impl FnOnce() -> T) -> T {
        PLANTED.set(Some(self));
        let result = work();
        PLANTED.set(None);
        result
    }
}

/// Panics unless a seed fails with the bug, and passes without it.
fn assert_found(bug: Bug) {
    assert_found_by(bug, scenario::run);
}

fn assert_found_by(bug: Bug, scenario: impl AsyncFn() -> Result<(), String>) {
    let failure = |seed| Some((seed, simulate(seed, &scenario).0.err()?));
    let found = bug.during(|| (0..SEEDS).find_map(failure));
    let (seed, why) = found.unwrap_or_else(|| panic!("{SEEDS} seeds do not find {bug:?}"));
    println!("seed {seed} finds {bug:?}: {why}");
    assert_eq!(simulate(seed, &scenario).0, Ok(()));
}

#[test]
fn a_deletion_that_arrives_late_is_found() {
    assert_found(Bug::AnswersAreAssumed);
}

#[test]
fn a_request_that_the_next_leader_does_not_know_is_found() {
    assert_found(Bug::RequestsAreForgotten);
}

#[test]
fn a_replacement_without_a_record_is_found() {
    assert_found(Bug::ReplacementsAreForgotten);
}

#[test]
fn an_upload_that_is_not_repeated_is_found() {
    assert_found(Bug::UploadsAreNotRepeated);
}

#[test]
fn an_upload_into_a_renamed_directory_is_found() {
    // The masters refuse such an upload, so the harm is an object that stays under the old name.
    assert_found_by(Bug::RecallsAreIgnored, async || {
        let stores = Stores::new(Profile::Minio, Profile::Minio);
        stores.p.set("d/a", "old");
        let cluster = stores.cluster("one", ["", ""], SyncPolicy::Always);
        let rename = async {
            up_to(500).await;
            cluster.rename("/m/d/", "/m/e/").await
        };
        let mut acknowledged = None;
        let written = write(
            &cluster,
            ("/m/d/b", "new"),
            Mode::Through,
            &mut acknowledged,
        );
        let is_renamed = futures::join!(written, rename).1.is_ok();
        match stores
            .files()
            .into_keys()
            .find(|key| key.starts_with("/m/d/"))
        {
            Some(key) if is_renamed => Err(format!("{key} stays after the rename")),
            _ => Ok(()),
        }
    });
}
