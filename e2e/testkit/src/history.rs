//! Checks what users were told against what the stores have afterwards (`docs/internals/simulation.md`). Pure.
//!
//! Every write has unique bytes, its *version*. A history starts and ends at a time when nothing is under way.

use std::{collections::BTreeMap, time::Duration};

/// Versions by path.
pub type Files = BTreeMap<String, String>;

/// A path that ends in `/` stands for all below it.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Write {
        path: String,
        version: String,
    },
    Remove(String),
    Move(String, String),
    Copy(String, String),
    /// `None`: there was no such file.
    Read {
        path: String,
        version: Option<String>,
    },
    List {
        dir: String,
        paths: Vec<String>,
    },
}

#[derive(Clone, Debug)]
pub struct Call {
    pub action: Action,
    pub start: Duration,
    /// When it succeeded. A call that has failed may take effect at any time.
    pub acknowledged: Option<Duration>,
    /// When the store had it under its name, which is later with `write=back`.
    pub stored: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    pub before: Files,
    pub calls: Vec<Call>,
    pub after: Files,
    /// Versions that a store has, but no mount shows.
    pub hidden: Vec<String>,
    /// The masters have lost their records, or a program has written to the secondary store directly.
    pub may_conflict: bool,
}

/// A time in which a version may have come to a path.
#[derive(Clone, PartialEq)]
struct Arrival<'a> {
    version: &'a str,
    path: String,
    earliest: Duration,
    acknowledged: Duration,
    stored: Duration,
}

fn or_never(time: Option<Duration>) -> Duration {
    time.unwrap_or(Duration::MAX)
}

/// What remains of a path below `top`.
fn within<'a>(path: &'a str, top: &str) -> Option<&'a str> {
    path.strip_prefix(top)
        .filter(|rest| rest.is_empty() || top.ends_with('/'))
}

/// The path of the file that a conflict file belongs to.
fn original(path: &str) -> &str {
    path.split_once(".conflict-").map_or(path, |(path, _)| path)
}

impl Action {
    /// This action with some of its paths renamed. A write needs none, because its file is moved like any other.
    fn variants(self, renamed: impl Fn(&String) -> String) -> Vec<Action> {
        let pairs = |from: &String, to: &String| {
            [
                (renamed(from), to.clone()),
                (from.clone(), renamed(to)),
                (renamed(from), renamed(to)),
            ]
        };
        match self {
            Action::Write { .. } => Vec::new(),
            Action::Remove(path) => vec![Action::Remove(renamed(&path))],
            Action::Move(from, to) => pairs(&from, &to)
                .map(|(from, to)| Action::Move(from, to))
                .into(),
            Action::Copy(from, to) => pairs(&from, &to)
                .map(|(from, to)| Action::Copy(from, to))
                .into(),
            Action::Read { path, version } => vec![Action::Read {
                path: renamed(&path),
                version,
            }],
            Action::List { dir, paths } => vec![Action::List {
                dir: renamed(&dir),
                paths,
            }],
        }
    }
}

impl Call {
    fn overlaps(&self, other: &Call) -> bool {
        other.start <= or_never(self.stored) && self.start <= or_never(other.stored)
    }

    fn only_looks(&self) -> bool {
        matches!(self.action, Action::Read { .. } | Action::List { .. })
    }

    fn takes(&self, path: &str) -> bool {
        matches!(&self.action, Action::Remove(top) | Action::Move(top, _) if within(path, top).is_some())
    }
}

impl History {
    /// The files of the start, and the writes.
    fn origins(&self) -> Vec<Arrival<'_>> {
        let zero = Duration::ZERO;
        let first = self.before.iter().map(|(path, version)| Arrival {
            version,
            path: path.clone(),
            earliest: zero,
            acknowledged: zero,
            stored: zero,
        });
        let written = self.calls.iter().filter_map(|call| match &call.action {
            Action::Write { path, version } => Some(Arrival {
                version,
                path: path.clone(),
                earliest: call.start,
                acknowledged: or_never(call.acknowledged),
                stored: or_never(call.stored),
            }),
            _ => None,
        });
        first.chain(written).collect()
    }

    /// Those, and wherever moves and copies may have taken them.
    fn arrivals(&self) -> Vec<Arrival<'_>> {
        let (mut all, mut next) = (self.origins(), 0);
        while let Some(at) = all.get(next).cloned() {
            next += 1;
            for call in &self.calls {
                if let Action::Move(from, to) | Action::Copy(from, to) = &call.action
                    && let Some(rest) = within(&at.path, from)
                    && let end = or_never(call.stored)
                    && end >= at.earliest
                {
                    // An open file follows its directory.
                    let moved = Arrival {
                        version: at.version,
                        path: format!("{to}{rest}"),
                        earliest: at.earliest.max(call.start),
                        acknowledged: end.max(at.acknowledged),
                        stored: end.max(at.stored),
                    };
                    if !all.contains(&moved) {
                        all.push(moved);
                    }
                }
            }
        }
        all
    }

    /// Names the first rule that is broken.
    pub fn check(&self) -> Result<(), String> {
        self.with_renames().check_all()
    }

    /// A call finds its directories first, so one that overlaps their move may act under either name.
    fn with_renames(&self) -> History {
        let mut calls = Vec::new();
        for call in &self.calls {
            let mut actions = vec![call.action.clone()];
            let overlapping = self
                .calls
                .iter()
                .filter(|other| !std::ptr::eq(*other, call) && other.overlaps(call));
            for other in overlapping.clone().chain(overlapping) {
                if let Action::Move(from, to) = &other.action
                    && from.ends_with('/')
                {
                    let renamed = |path: &String| {
                        within(path, from)
                            .map_or_else(|| path.clone(), |rest| format!("{to}{rest}"))
                    };
                    for action in actions
                        .clone()
                        .into_iter()
                        .flat_map(|action| action.variants(renamed))
                    {
                        if !actions.contains(&action) {
                            actions.push(action);
                        }
                    }
                }
            }
            if actions.len() == 1 {
                calls.push(call.clone());
            } else if !call.only_looks() {
                calls.extend(actions.into_iter().map(|action| Call {
                    action,
                    stored: None,
                    ..*call
                }));
            }
        }
        History {
            calls,
            ..self.clone()
        }
    }

    fn check_all(&self) -> Result<(), String> {
        let all = self.arrivals();
        self.check_kept(&all)?;
        self.check_gone(&all)?;
        self.check_conflicts()?;
        self.check_answers(&all)
    }

    fn check_kept(&self, all: &[Arrival<'_>]) -> Result<(), String> {
        let may_be_taken = |at: &Arrival<'_>| {
            let is_removed = self.calls.iter().any(|call| {
                matches!(call.action, Action::Remove(_))
                    && call.takes(&at.path)
                    && or_never(call.stored) >= at.earliest
            });
            is_removed
                || all.iter().any(|other| {
                    other.path == at.path
                        && other.version != at.version
                        && other.stored >= at.earliest
                })
        };
        for Arrival { version, path, .. } in self
            .origins()
            .into_iter()
            .filter(|it| it.acknowledged < Duration::MAX)
        {
            let exists = self
                .after
                .values()
                .chain(&self.hidden)
                .any(|found| found == version);
            if !exists
                && !all
                    .iter()
                    .any(|at| at.version == version && may_be_taken(at))
            {
                return Err(format!(
                    "lost: {version} of {path}, which nobody has replaced or deleted"
                ));
            }
        }
        Ok(())
    }

    fn check_gone(&self, all: &[Arrival<'_>]) -> Result<(), String> {
        let is_taken = |at: &Arrival<'_>| {
            self.calls
                .iter()
                .filter(|call| call.stored.is_some())
                .any(|call| match &call.action {
                    // Its directory may have been renamed while it was open.
                    Action::Write { path, version } => {
                        *path == at.path
                            && call.start > at.stored
                            && all
                                .iter()
                                .all(|it| it.version != version || it.path == *path)
                    }
                    Action::Move(from, _) if from.ends_with('/') => {
                        call.takes(&at.path) && call.start > at.acknowledged
                    }
                    _ => call.takes(&at.path) && call.start > at.stored,
                })
        };
        for (path, version) in self
            .after
            .iter()
            .filter(|(path, _)| original(path) == *path)
        {
            if all
                .iter()
                .filter(|at| at.path == *path && at.version == version)
                .all(is_taken)
            {
                return Err(format!("left or returned: {version} is at {path}"));
            }
        }
        Ok(())
    }

    fn check_conflicts(&self) -> Result<(), String> {
        let changes = || self.calls.iter().filter(|call| !call.only_looks());
        let overlaps =
            |one: &Call| changes().any(|other| !std::ptr::eq(one, other) && one.overlaps(other));
        let is_explained = self.may_conflict || changes().any(overlaps);
        let is_old = |version| {
            self.before
                .iter()
                .any(|(path, old)| old == version && original(path) != path)
        };
        match self
            .after
            .iter()
            .find(|(path, version)| original(path) != *path && !is_old(*version))
        {
            Some((path, version)) if !is_explained => Err(format!(
                "conflict without two writers: {version} is at {path}"
            )),
            _ => Ok(()),
        }
    }

    fn check_answers(&self, all: &[Arrival<'_>]) -> Result<(), String> {
        for call in &self.calls {
            let stays = |at: &Arrival<'_>| {
                !self.calls.iter().any(|other| {
                    other.takes(&at.path)
                        && other.start <= or_never(call.acknowledged)
                        && or_never(other.stored) >= at.earliest
                })
            };
            let mut lasting = self.origins().into_iter().filter(stays);
            let missed = match &call.action {
                Action::Read {
                    path,
                    version: Some(version),
                } if !all
                    .iter()
                    .any(|at| at.path == *path && at.version == version) =>
                {
                    return Err(format!("wrong bytes: {path} was read as {version}"));
                }
                Action::Read {
                    path,
                    version: None,
                } => lasting.find(|at| at.path == *path && at.acknowledged < call.start),
                Action::List { dir, paths } => lasting.find(|at| {
                    at.path.starts_with(dir) && at.stored < call.start && !paths.contains(&at.path)
                }),
                _ => None,
            };
            if let Some(at) = missed {
                return Err(format!("missed: {} at {:?}", at.path, call.start));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_can_fail() {
        let verdict = |actions: &[Action], after: &[(&str, &str)]| {
            let calls = actions.iter().zip(1..).map(|(action, n)| {
                let start = Duration::from_secs(n);
                Call {
                    action: action.clone(),
                    start,
                    acknowledged: Some(start),
                    stored: Some(start),
                }
            });
            let history = History {
                before: [("d/a".into(), "1".into())].into(),
                calls: calls.collect(),
                after: after
                    .iter()
                    .map(|(path, version)| ((*path).into(), (*version).into()))
                    .collect(),
                ..History::default()
            };
            history
                .check()
                .err()
                .unwrap_or_default()
                .split(':')
                .next()
                .unwrap()
                .to_owned()
        };
        let moved = [Action::Move("d/".into(), "e/".into())];
        assert_eq!(verdict(&moved, &[("e/a", "1")]), "");
        assert_eq!(verdict(&moved, &[]), "lost");
        assert_eq!(verdict(&moved, &[("d/a", "1")]), "left or returned");
        assert_eq!(
            verdict(&moved, &[("e/a.conflict-1", "1")]),
            "conflict without two writers"
        );
        let read = |version| {
            [Action::Read {
                path: "d/a".into(),
                version,
            }]
        };
        assert_eq!(verdict(&read(None), &[("d/a", "1")]), "missed");
        assert_eq!(
            verdict(&read(Some("2".into())), &[("d/a", "1")]),
            "wrong bytes"
        );
    }
}
