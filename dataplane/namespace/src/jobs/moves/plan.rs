//! What a move does about one object of its source store. Pure.

use crate::change::replacing;
use forebay_meta::{Relocation, RelocationState as State};
use forebay_types::{Fingerprint, MovePolicy, Side};
use forebay_ufs::Object;
use std::time::Duration;

/// What follows from the listing and the record alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The policy does not select it.
    Ignored,
    /// It has no verified copy.
    Wanted,
    /// It has one, and is due for deletion after this time, or never.
    Copied(Option<Duration>),
    Hidden,
}

/// `Copied`, and due now.
pub(super) const DUE: Standing = Standing::Copied(Some(Duration::ZERO));

/// `record` is one of the same direction.
pub(super) fn standing(
    policy: &MovePolicy,
    source: &Object,
    record: Option<&Relocation>,
    now_ns: i64,
) -> Standing {
    let since = |time_ns| Duration::from_nanos(now_ns.saturating_sub(time_ns).max(0) as u64);
    let is_selected = policy.selects(&source.key, since(source.mtime_ns));
    let current = record.filter(|record| record.source == source.fingerprint);
    match current.map(|record| &record.state) {
        Some(State::Copied { since_ns, .. }) => {
            let grace = policy.delete_source_after.filter(|_| is_selected);
            Standing::Copied(grace.map(|grace| grace.saturating_sub(since(*since_ns))))
        }
        Some(State::Hidden) => Standing::Hidden,
        // An earlier copy may hide it.
        _ if is_selected || record.is_some() && policy.to == Side::Primary => Standing::Wanted,
        _ => Standing::Ignored,
    }
}

/// What to do once the target is known, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Copy the source to the free key.
    Create,
    /// Copy it over an outdated copy.
    Replace,
    /// Take the target for the copy if it has the same bytes.
    Compare(Otherwise),
    /// The source is no longer needed.
    Release,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Otherwise {
    /// The primary store wins, and the source stays where it is.
    Hide,
    Replace,
    /// The version of the secondary store gets a name beside that of the primary one.
    KeepBoth,
}

pub(super) fn action(
    to: Side,
    source: &Fingerprint,
    target: Option<&Fingerprint>,
    record: Option<&Relocation>,
) -> Action {
    let Some(target) = target else {
        return Action::Create;
    };
    let is_unchanged = record.is_some_and(|record| record.source == *source);
    let was_that_long = record.is_some_and(|record| record.source.size == target.size);
    match (to, record.map(|record| &record.state)) {
        (_, Some(State::Copied { copy, .. })) if copy == target && is_unchanged => Action::Release,
        (_, Some(State::Copied { copy, .. })) if copy == target => Action::Replace,
        // A program has replaced the copy, as it would have replaced the source.
        (Side::Primary, Some(State::Copied { .. })) if is_unchanged => Action::Release,
        // It may be a damaged copy that could not be deleted.
        (Side::Primary, Some(State::Copying)) if was_that_long => {
            Action::Compare(Otherwise::KeepBoth)
        }
        (Side::Primary, _) if is_unchanged || record.is_none() => Action::Compare(Otherwise::Hide),
        // Only the move itself writes there.
        (Side::Secondary, Some(State::Copying)) if was_that_long => {
            Action::Compare(Otherwise::Replace)
        }
        (Side::Secondary, _) if record.is_some_and(|it| it.source == replacing(target.size)) => {
            Action::Compare(Otherwise::Replace)
        }
        _ => Action::Compare(Otherwise::KeepBoth),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Action::*,
        Otherwise::{Hide, KeepBoth},
        *,
    };
    use Side::{Primary, Secondary};

    fn version(etag: &str) -> Fingerprint {
        Fingerprint {
            size: etag.len() as u64,
            mtime_ns: 0,
            etag: etag.into(),
        }
    }

    fn record(to: Side, state: State) -> Relocation {
        Relocation {
            to,
            source: version("s"),
            state,
        }
    }

    fn copied() -> State {
        State::Copied {
            copy: version("c"),
            since_ns: 10,
        }
    }

    #[test]
    fn no_version_is_given_up_that_only_one_store_has_had() {
        for (to, source, target, state, expected) in [
            (Primary, "s", None, None, Create),
            (Secondary, "s", None, Some(copied()), Create),
            (Primary, "s", Some("c"), Some(copied()), Release),
            (Secondary, "s", Some("c"), Some(copied()), Release),
            (Primary, "s2", Some("c"), Some(copied()), Replace),
            (Secondary, "s2", Some("c"), Some(copied()), Replace),
            (Primary, "s", Some("c2"), Some(copied()), Release),
            (
                Secondary,
                "s",
                Some("c2"),
                Some(copied()),
                Compare(KeepBoth),
            ),
            (Primary, "s2", Some("c2"), Some(copied()), Compare(KeepBoth)),
            (Primary, "s", Some("x"), None, Compare(Hide)),
            (Secondary, "s", Some("x"), None, Compare(KeepBoth)),
            (
                Primary,
                "s",
                Some("x"),
                Some(State::Copying),
                Compare(KeepBoth),
            ),
            (
                Primary,
                "s",
                Some("long"),
                Some(State::Copying),
                Compare(Hide),
            ),
            (
                Primary,
                "s2",
                Some("x"),
                Some(State::Hidden),
                Compare(KeepBoth),
            ),
            (
                Secondary,
                "s2",
                Some("x"),
                Some(State::Copying),
                Compare(Otherwise::Replace),
            ),
            (
                Secondary,
                "s2",
                Some("long"),
                Some(State::Copying),
                Compare(KeepBoth),
            ),
        ] {
            let record = state.map(|state| record(to, state));
            let found = action(
                to,
                &version(source),
                target.map(version).as_ref(),
                record.as_ref(),
            );
            assert_eq!(found, expected, "{to} {source} {target:?} {record:?}");
        }
    }

    #[test]
    fn a_source_is_due_only_on_request_and_after_its_time() {
        let of = |etag, state, grace: Option<u64>, now_ns| {
            let mut policy = MovePolicy::everything(Primary);
            policy.delete_source_after = grace.map(Duration::from_nanos);
            let source = Object {
                key: "k".into(),
                fingerprint: version(etag),
                mtime_ns: 0,
                access: None,
            };
            standing(&policy, &source, Some(&record(Primary, state)), now_ns)
        };
        assert_eq!(of("s", copied(), None, 99), Standing::Copied(None));
        assert_eq!(
            of("s", copied(), Some(5), 12),
            Standing::Copied(Some(Duration::from_nanos(3)))
        );
        assert_eq!(of("s", copied(), Some(5), 15), DUE);
        assert_eq!(of("s2", copied(), Some(0), 99), Standing::Wanted);
        assert_eq!(of("s", State::Copying, Some(0), 99), Standing::Wanted);
        assert_eq!(of("s", State::Hidden, Some(0), 99), Standing::Hidden);
    }
}
