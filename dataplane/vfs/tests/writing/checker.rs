//! The promises of `SEMANTICS.md`, as rules for the history of one program. Pure.

use crate::program::{COUNTER, Call, Caller, LOG, Mode, ONCE, OWN, PRIVATE};
use forebay_client::Error;
use forebay_types::Code;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

/// Texts by their paths.
pub(crate) type Files = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    Read(String),
    /// The size of the counter under the lock.
    Counted(u64),
    /// It has changed nothing.
    Refused(Code),
    /// It may have taken effect, or still do so.
    Unknown(Code, String),
    Hangs,
}

impl Outcome {
    pub(crate) fn from_error(error: &Error) -> Outcome {
        match error.code {
            Code::NotFound | Code::AlreadyExists | Code::NotEmpty => Outcome::Refused(error.code),
            _ => Outcome::from_doubt(error),
        }
    }

    pub(crate) fn from_doubt(error: &Error) -> Outcome {
        Outcome::Unknown(error.code, error.message.clone())
    }
}

pub(crate) struct Event {
    pub(crate) caller: Caller,
    pub(crate) call: Call,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
    pub(crate) outcome: Outcome,
}

impl Event {
    fn may_act_after(&self, moment: Duration) -> bool {
        match self.outcome {
            Outcome::Done | Outcome::Counted(_) => self.ended >= moment,
            Outcome::Unknown(..) | Outcome::Hangs => true,
            Outcome::Read(_) | Outcome::Refused(_) => false,
        }
    }

    /// The name whose content the call deletes or replaces.
    fn victim(&self) -> Option<&str> {
        match &self.call {
            Call::Write { file, .. } | Call::Remove(file) | Call::Rename(_, file) => {
                Some(&file.name)
            }
            _ => None,
        }
    }

    fn text(&self) -> Option<&String> {
        match &self.call {
            Call::Write { text, .. } => Some(text),
            _ => None,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let started = self.started.as_secs_f64();
        let ended = self.ended.as_secs_f64();
        write!(f, "{started:7.3} to {ended:7.3} {:?} ", self.caller)?;
        write!(f, "{:?}: {:?}", self.call, self.outcome)
    }
}

/// Rule 1: every call returns.
pub(crate) fn all_return(history: &[Event]) -> Result<(), String> {
    match history.iter().find(|it| it.outcome == Outcome::Hangs) {
        Some(event) => Err(format!("a call does not return: {event}")),
        None => Ok(()),
    }
}

/// Rule 2: a file is empty, or has the whole text of one writer.
pub(crate) fn all_are_whole(history: &[Event], at_rest: &Files) -> Result<(), String> {
    let read = history.iter().filter_map(|event| match &event.outcome {
        Outcome::Read(text) => Some(text),
        _ => None,
    });
    let is_written = |text: &String| history.iter().any(|it| it.text() == Some(text));
    let at_rest = at_rest
        .iter()
        .filter(|(path, _)| !path.starts_with(COUNTER) && !path.starts_with(LOG));
    let mut all = read.chain(at_rest.map(|(_, text)| text));
    match all.find(|text| !text.is_empty() && !is_written(text)) {
        Some(text) => Err(format!("nobody has written {text:?}")),
        None => Ok(()),
    }
}

/// Rule 3: a text whose `close` has succeeded exists at rest, unless a call may have deleted or replaced it.
pub(crate) fn none_is_lost(history: &[Event], at_rest: &Files) -> Result<(), String> {
    for (position, event) in history.iter().enumerate() {
        if let (Call::Write { file, text, .. }, Outcome::Done) = (&event.call, &event.outcome)
            && !text.is_empty()
            && !at_rest.values().any(|found| found == text)
            && !may_be_replaced(history, &file.name, event.started, &[position])
            && !history.iter().any(|other| races_in_the_store(event, other))
        {
            return Err(format!("a closed file is lost: {event}"));
        }
    }
    Ok(())
}

/// A rename copies and deletes, and this store has no conditions for either. No protocol protects an outside writer from that.
fn races_in_the_store(write: &Event, other: &Event) -> bool {
    write.caller == Caller::Outside
        && matches!(other.call, Call::Rename(..) | Call::RenameDir(..))
        && other.started <= write.ended
        && other.may_act_after(write.started)
}

/// Whether a call may have deleted or replaced what has had a name `since` a moment, in any directory. `path`: the calls that
/// have brought it there.
fn may_be_replaced(history: &[Event], name: &str, since: Duration, path: &[usize]) -> bool {
    let mut later = history.iter().enumerate();
    later.any(|(position, event)| {
        if path.contains(&position) || !event.may_act_after(since) {
            return false;
        }
        match &event.call {
            _ if event.victim() == Some(name) => true,
            Call::Rename(from, to) if from.name == name => {
                let path = [path, &[position]].concat();
                may_be_replaced(history, &to.name, since.max(event.started), &path)
            }
            _ => false,
        }
    })
}

/// Rule 4: the private files of a thread behave as on a local disk, also for a reader on the other node. It holds while nothing is killed.
pub(crate) fn private_files_are_exact(history: &[Event], at_rest: &Files) -> Result<(), String> {
    let mut disk = Files::new();
    let missing = Outcome::Refused(Code::NotFound);
    for event in history {
        let expected = match &event.call {
            Call::Write { file, text, .. } if file.is_private() => {
                disk.insert(file.name.clone(), text.clone());
                Some(Outcome::Done)
            }
            Call::Read(file) | Call::ReadElsewhere(file) if file.is_private() => {
                disk.get(&file.name).cloned().map(Outcome::Read)
            }
            Call::Remove(file) if file.is_private() => {
                disk.remove(&file.name).map(|_| Outcome::Done)
            }
            Call::Rename(from, to) if from.is_private() => disk.remove(&from.name).map(|text| {
                disk.insert(to.name.clone(), text);
                Outcome::Done
            }),
            _ => continue,
        };
        let expected = expected.as_ref().unwrap_or(&missing);
        if event.outcome != *expected {
            return Err(format!("a disk would answer {expected:?}: {event}"));
        }
    }
    let mut found = at_rest.clone();
    found.retain(|path, _| path.starts_with(PRIVATE));
    if found != disk {
        return Err(format!("a disk would have {disk:?}, not {found:?}"));
    }
    Ok(())
}

/// Rule 6: each holder of a lock sees what all earlier ones have written. It holds while nothing is killed.
pub(crate) fn locks_exclude(history: &[Event], at_rest: &Files) -> Result<(), String> {
    let size = at_rest.get(COUNTER).map_or(0, |text| text.len() as u64);
    let mut seen = BTreeSet::new();
    for event in history {
        if let Outcome::Counted(before) = event.outcome
            && (!seen.insert(before) || before >= size)
        {
            return Err(format!("an increment is lost: {event}"));
        }
    }
    match at_rest
        .keys()
        .find(|path| path.starts_with(COUNTER) && *path != COUNTER)
    {
        Some(copy) => Err(format!("a lock has not prevented {copy}")),
        None => Ok(()),
    }
}

/// Rule 7: programs of one mount never conflict, so their files and each line of their logs exist once. It holds while nothing is
/// killed.
pub(crate) fn no_mount_conflicts_with_itself(
    history: &[Event],
    at_rest: &Files,
) -> Result<(), String> {
    let logs = || at_rest.iter().filter(|(path, _)| path.starts_with(LOG));
    let own = at_rest.iter().filter(|(path, _)| path.contains(OWN));
    let mut texts = BTreeSet::new();
    for (path, text) in logs().chain(own) {
        if is_conflict_copy(path) || !text.is_empty() && !texts.insert(text) {
            return Err(format!("programs of one mount have made the copy {path}"));
        }
    }
    for event in history {
        if let (Call::Append(line), Outcome::Done) = (&event.call, &event.outcome) {
            let count: usize = logs().map(|(_, text)| text.matches(line).count()).sum();
            if count != 1 {
                return Err(format!("the logs have a line {count} times: {event}"));
            }
        }
    }
    Ok(())
}

/// Rule 8: at most one exclusive create or `mkdir` of a name succeeds. Only another machine can make its `close` the loser.
pub(crate) fn names_have_one_winner(history: &[Event]) -> Result<(), String> {
    let mut rivals = BTreeMap::<_, Vec<_>>::new();
    for event in history {
        let name = match &event.call {
            Call::Create(file, _) => file.name.as_str(),
            Call::MakeDir(name) if name.starts_with(ONCE) => *name,
            _ => continue,
        };
        rivals.entry(name).or_default().push(event);
    }
    for (name, events) in rivals {
        let has_outsider = events.iter().any(|it| it.caller == Caller::Outside);
        let has_won = |event: &&&Event| match event.outcome {
            Outcome::Done => true,
            Outcome::Unknown(Code::Stale, _) => !has_outsider,
            _ => false,
        };
        if events.iter().filter(has_won).count() > 1 {
            return Err(format!("several callers have got the name {name}"));
        }
    }
    Ok(())
}

/// Rule 9: no call fails, other than for the state of its names or with a conflict. It holds while nothing is killed or faulty.
pub(crate) fn none_fails(history: &[Event], mode: Mode) -> Result<(), String> {
    // In scratch, another node may remove the directory of an open file.
    let is_expected = |code| code == Code::Stale || (code, mode) == (Code::NotFound, Mode::Scratch);
    let has_failed =
        |it: &&Event| matches!(it.outcome, Outcome::Unknown(code, _) if !is_expected(code));
    match history.iter().find(has_failed) {
        Some(event) => Err(format!("a call fails without a cause: {event}")),
        None => Ok(()),
    }
}

/// Rule 10: each conflict copy is among the `problems`, which are paths. It holds while the leader stays.
pub(crate) fn conflicts_are_reported(at_rest: &Files, problems: &[&str]) -> Result<(), String> {
    let is_hidden = |path: &&String| is_conflict_copy(path) && !problems.contains(&path.as_str());
    match at_rest.keys().find(is_hidden) {
        Some(copy) => Err(format!("no problem names {copy}")),
        None => Ok(()),
    }
}

fn is_conflict_copy(path: &str) -> bool {
    path.contains(".conflict-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::File;

    fn file(name: &str) -> File {
        File::at_top(name)
    }

    fn write(name: &str, text: &str) -> Call {
        Call::Write {
            file: file(name),
            text: text.to_owned(),
            open_for: Duration::ZERO,
            syncs: false,
            moves: false,
        }
    }

    /// Calls that succeed one after the other.
    fn history(calls: Vec<Call>) -> Vec<Event> {
        let event = |(turn, call): (u64, Call)| Event {
            caller: Caller::Node(0),
            call,
            started: Duration::from_secs(2 * turn),
            ended: Duration::from_secs(2 * turn + 1),
            outcome: Outcome::Done,
        };
        (0..).zip(calls).map(event).collect()
    }

    #[test]
    fn only_a_later_call_on_one_of_its_names_excuses_a_missing_text() {
        let rename = || Call::Rename(file("x"), file("y"));
        let remove = |name| Call::Remove(file(name));
        for (calls, is_excused) in [
            (vec![write("x", "a")], false),
            (vec![remove("x"), write("x", "a")], false),
            (vec![write("x", "a"), remove("y")], false),
            (vec![write("x", "a"), rename()], false),
            (vec![write("x", "a"), remove("y"), rename()], false),
            (vec![write("x", "a"), remove("x")], true),
            (vec![write("y", "a"), rename()], true),
            (vec![write("x", "a"), rename(), remove("y")], true),
        ] {
            let verdict = none_is_lost(&history(calls.clone()), &Files::new());
            assert_eq!(verdict.is_ok(), is_excused, "{calls:?}");
        }
    }

    #[test]
    fn a_removed_file_that_returns_and_a_torn_one_are_found() {
        let history = history(vec![write("private", "ab"), Call::Remove(file("private"))]);
        let at_rest = |text: &str| Files::from([("private".to_owned(), text.to_owned())]);
        assert_eq!(private_files_are_exact(&history, &Files::new()), Ok(()));
        assert!(private_files_are_exact(&history, &at_rest("ab")).is_err());
        assert_eq!(all_are_whole(&history, &at_rest("ab")), Ok(()));
        assert!(all_are_whole(&history, &at_rest("a")).is_err());
    }
}
