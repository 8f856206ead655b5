//! What programs on two nodes may see of their files, by the promises in `SEMANTICS.md`. Pure.
//!
//! The calls are made one after the other, and a node catches up before each. So a name has what the store has, unless an
//! upload is under way or the node writes the file itself. Where the calls leave several possibilities, all are kept.

use super::{Verdict, bed::Mode, processes::Outcome, steps::Flags};
use std::collections::{BTreeMap, BTreeSet};

/// Text, with dots for zeros.
type Contents = BTreeSet<String>;
/// The files of the store.
pub(super) type Stored = BTreeMap<String, String>;

pub(super) const PATHS: [&str; 4] = ["a", "b", "d/a", "e/a"];

/// What the descriptors of a node share whose locks exclude each other.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct File {
    node: usize,
    /// The names that it may have.
    names: BTreeSet<String>,
    /// Where the other node may have moved it, which its writers do not [follow](Promises::follow) by themselves.
    elsewhere: BTreeSet<String>,
    contents: Contents,
    /// The name that surely leads to it while it has unsaved changes.
    holds: Option<String>,
    is_changed: bool,
    /// Surely, and possibly.
    is_unsaved: bool,
    may_be_unsaved: bool,
    may_be_unlinked: bool,
    /// It can be saved at any moment, when the kernel releases a descriptor.
    is_exposed: bool,
    descriptors: usize,
}

pub(super) struct Promises {
    mode: Mode,
    files: Vec<File>,
    stored: Stored,
    /// No upload can be under way.
    is_calm: bool,
    /// What each name may have for both nodes; `None`: nothing.
    possible: BTreeMap<&'static str, BTreeSet<Option<String>>>,
    /// Names that may be hard links of each other.
    linked: BTreeSet<String>,
    /// All that any file may have had.
    written: Contents,
    /// One content of each was acknowledged.
    acknowledged: Vec<Contents>,
    /// What a program has changed or removed while its node showed it.
    given_up: Contents,
}

pub(super) fn resized(content: &str, size: usize) -> String {
    format!("{content:.<size$.size$}")
}

/// The name of `path` after a rename, which may be that of its directory.
fn moved(path: &str, from: &str, to: &str) -> Option<String> {
    let rest = path.strip_prefix(from)?;
    (rest.is_empty() || rest.starts_with('/')).then(|| format!("{to}{rest}"))
}

fn require(is_kept: bool, broken: impl FnOnce() -> String) -> Verdict {
    is_kept.then_some(()).ok_or_else(broken)
}

/// Fails for any error but these.
pub(super) fn allow(outcome: &Outcome, errors: &[&str]) -> Verdict {
    match outcome {
        Err(error) if !errors.contains(&error.as_str()) => Err("no promise allows that".to_owned()),
        _ => Ok(()),
    }
}

impl Promises {
    pub(super) fn new(mode: Mode, stored: &Stored) -> Promises {
        Promises {
            mode,
            files: Vec::new(),
            stored: Stored::new(),
            is_calm: true,
            possible: BTreeMap::new(),
            linked: BTreeSet::new(),
            written: stored.values().cloned().collect(),
            acknowledged: stored.values().map(|it| [it.clone()].into()).collect(),
            given_up: Contents::new(),
        }
    }

    /// Takes what the store has between two calls. `is_clean`: no file was dirty before it was read.
    pub(super) fn observe(&mut self, stored: Stored, is_clean: bool) -> Verdict {
        let is_exposed = |file: &File| file.is_exposed && file.descriptors > 0;
        let was_calm = self.is_calm;
        self.is_calm = is_clean && !self.files.iter().any(is_exposed);
        for path in PATHS {
            let possible = self.possible.entry(path).or_default();
            if self.is_calm {
                possible.clear();
            }
            possible.insert(stored.get(path).cloned());
            let files = self
                .files
                .iter()
                .filter(|file| !self.is_calm && file.is_changed && file.names.contains(path));
            possible.extend(files.flat_map(|file| file.contents.iter().cloned().map(Some)));
        }
        if was_calm && self.is_calm {
            // Closed files have nothing more to say.
            for file in self.files.iter_mut().filter(|it| it.descriptors == 0) {
                file.names.clear();
            }
        }
        self.stored = stored;
        match self
            .stored
            .iter()
            .find(|(_, it)| !self.written.contains(*it))
        {
            Some((key, content)) => Err(format!("nobody has written '{content}', which {key} has")),
            None => Ok(()),
        }
    }

    fn published(&self, path: &str) -> Contents {
        self.possible[path].iter().flatten().cloned().collect()
    }

    /// What a node may show under a name.
    fn shown(&self, node: usize, path: &str) -> Contents {
        let own = self
            .files
            .iter()
            .filter(|file| file.node == node && file.may_be_unsaved && file.names.contains(path));
        let own = own.flat_map(|file| file.contents.clone());
        own.chain(self.published(path)).collect()
    }

    /// Checks whether a call by path has rightly found or missed its file.
    pub(super) fn found(&self, node: usize, path: &str, outcome: &Outcome) -> Verdict {
        let is_held = self.files.iter().any(|file| {
            file.node == node && file.is_unsaved && file.holds.as_deref() == Some(path)
        });
        match outcome {
            Err(error) if error == "ENOENT" => {
                let may_miss = !is_held && self.possible[path].contains(&None);
                require(may_miss, || "the file exists".to_owned())
            }
            Err(_) => Ok(()),
            Ok(_) => require(!self.shown(node, path).is_empty(), || {
                "there is no such file".to_owned()
            }),
        }
    }

    pub(super) fn has_size(&self, node: usize, path: &str, size: usize) -> Verdict {
        let shown = self.shown(node, path);
        require(shown.iter().any(|it| it.len() == size), || {
            format!("the file has one of {shown:?}")
        })
    }

    /// Returns the file of a new descriptor. `same`: that of another descriptor, if it is the same.
    pub(super) fn open(
        &mut self,
        (node, path): (usize, &str),
        flags: Flags,
        same: Option<usize>,
    ) -> Result<usize, String> {
        let mut contents = self.published(path);
        let may_be_new = flags.has("CREAT") && self.possible[path].contains(&None);
        let is_new = may_be_new && (contents.is_empty() || flags.has("EXCL"));
        if let Some(file) = same.map(|same| &self.files[same]) {
            let is_own = file.may_be_unsaved && file.names.contains(path);
            require(is_own || !file.contents.is_disjoint(&contents), || {
                format!("it has opened {:?}, not {contents:?}", file.contents)
            })?;
        } else {
            require(
                may_be_new || !contents.is_empty() && !flags.has("EXCL"),
                || format!("the name has {:?}", self.possible[path]),
            )?;
            if is_new {
                contents.clear();
            }
            contents.extend(may_be_new.then(String::new));
            self.written.insert(String::new());
            self.files.push(File {
                node,
                names: BTreeSet::new(),
                elsewhere: BTreeSet::new(),
                contents,
                holds: self.is_calm.then(|| path.to_owned()),
                is_changed: may_be_new,
                is_unsaved: is_new && flags.writes(),
                may_be_unsaved: may_be_new,
                may_be_unlinked: false,
                is_exposed: false,
                descriptors: 0,
            });
        }
        let id = same.unwrap_or(self.files.len() - 1);
        self.files[id].descriptors += 1;
        self.files[id].names.insert(path.to_owned());
        self.spread_links();
        if flags.has("TRUNC") {
            self.change(id, |_| String::new());
        }
        Ok(id)
    }

    fn spread_links(&mut self) {
        for file in &mut self.files {
            if !file.names.is_disjoint(&self.linked) {
                file.names.extend(self.linked.clone());
            }
        }
    }

    /// Records a call after which a name may no longer lead to the files that it did.
    fn disturb(&mut self, node: usize, own_too: bool) {
        for file in &mut self.files {
            if file.node == node && own_too || file.node != node && !file.is_unsaved {
                file.holds = None;
            }
        }
    }

    pub(super) fn change(&mut self, id: usize, change: impl Fn(&str) -> String) {
        let file = &mut self.files[id];
        self.given_up.extend(file.contents.clone());
        file.contents = file.contents.iter().map(|it| change(it)).collect();
        self.written.extend(file.contents.clone());
        file.is_changed = true;
        file.is_unsaved = true;
        file.may_be_unsaved = true;
    }

    /// Takes what a program has learned of a content.
    pub(super) fn saw(&mut self, id: usize, is_it: impl Fn(&str) -> bool) -> Verdict {
        let contents = &mut self.files[id].contents;
        let before = contents.clone();
        contents.retain(|it| is_it(it));
        require(!contents.is_empty(), || {
            format!("the file has one of {before:?}")
        })
    }

    /// Checks a `close` or `fsync` that saves a file. The store was [observed](Promises::observe) after it.
    pub(super) fn save(&mut self, id: usize, outcome: &Outcome, stored: &Stored) -> Verdict {
        allow(outcome, &["ESTALE"])?;
        self.disturb(self.files[id].node, true);
        let file = &mut self.files[id];
        let was_unsaved = std::mem::take(&mut file.is_unsaved);
        file.may_be_unsaved = false;
        if file.may_be_unlinked || !file.is_changed {
            return Ok(());
        }
        self.acknowledged.push(file.contents.clone());
        if !was_unsaved || file.is_exposed || self.mode == Mode::Back {
            return Ok(());
        }
        let is_meant = |key: &String| match outcome {
            Ok(_) => file.names.contains(key),
            Err(_) => key.contains(".conflict-"),
        };
        let mut meant = stored.iter().filter(|(key, _)| is_meant(key));
        require(meant.any(|(_, it)| file.contents.contains(it)), || {
            format!("the store has {stored:?}, and the file {:?}", file.contents)
        })
    }

    pub(super) fn expose(&mut self, id: usize) {
        self.disturb(self.files[id].node, true);
        self.files[id].is_exposed = true;
    }

    pub(super) fn expose_all(&mut self) {
        for id in 0..self.files.len() {
            self.expose(id);
        }
    }

    pub(super) fn close(&mut self, id: usize) {
        self.files[id].descriptors -= 1;
    }

    /// Any file of the node may have been saved.
    fn may_save(&mut self, node: usize) {
        self.disturb(node, true);
        for file in self.files.iter_mut().filter(|file| file.node == node) {
            file.is_unsaved = false;
        }
    }

    /// The files of a node to which a name may lead.
    fn at(&mut self, node: usize, path: &str) -> impl Iterator<Item = &mut File> {
        let published = self.published(path);
        let path = path.to_owned();
        self.files.iter_mut().filter(move |file| {
            file.node == node
                && (file.names.contains(&path) || !file.contents.is_disjoint(&published))
        })
    }

    pub(super) fn truncate(&mut self, node: usize, path: &'static str, size: usize) {
        self.may_save(node);
        let mut before = self.published(path);
        for file in self.at(node, path) {
            let cut: Contents = file.contents.iter().map(|it| resized(it, size)).collect();
            before.extend(file.contents.clone());
            file.contents.extend(cut);
            file.names.insert(path.to_owned());
            file.is_changed = true;
        }
        for content in before {
            let cut = resized(&content, size);
            self.given_up.insert(content);
            self.written.insert(cut.clone());
            self.possible.entry(path).or_default().insert(Some(cut));
        }
    }

    pub(super) fn unlink(&mut self, node: usize, path: &'static str) {
        self.disturb(node, true);
        let mut gone = self.published(path);
        for file in self.at(node, path) {
            file.may_be_unlinked = true;
            gone.extend(file.contents.clone());
        }
        self.given_up.extend(gone);
        self.possible.entry(path).or_default().insert(None);
    }

    /// Records that a rename, an exchange or a link has given `to` what `from` has. Even one that fails saves files.
    pub(super) fn rename(&mut self, node: usize, [from, to]: [&str; 2], has_succeeded: bool) {
        self.may_save(node);
        let is_directory = !PATHS.contains(&from);
        if is_directory {
            self.may_save(1 - node);
        }
        if !has_succeeded {
            return;
        }
        for old in PATHS {
            let Some(new) = PATHS
                .into_iter()
                .find(|it| moved(old, from, to).as_deref() == Some(it))
            else {
                continue;
            };
            let shown = self.shown(node, old);
            let nodes = if is_directory { 0..2 } else { node..node + 1 };
            for node in nodes {
                for file in self.at(node, old) {
                    file.names.insert(new.to_owned());
                }
            }
            for file in self.files.iter_mut().filter(|file| file.node != node) {
                if file.names.contains(old) || file.elsewhere.contains(old) {
                    file.elsewhere.insert(new.to_owned());
                }
            }
            if self.linked.contains(old) {
                self.linked.insert(new.to_owned());
            }
            let is_missing = self.possible[old].contains(&None);
            let arrived = shown
                .into_iter()
                .map(Some)
                .chain(is_missing.then_some(None));
            self.possible.entry(new).or_default().extend(arrived);
            self.possible.entry(old).or_default().insert(None);
        }
        self.spread_links();
    }

    pub(super) fn is_linked(&self, path: &str) -> bool {
        self.linked.contains(path)
    }

    /// Records that a node has asked the masters of a scratch mount where the files with these names are.
    pub(super) fn follow(&mut self, node: usize, paths: [&str; 2]) {
        for file in self.files.iter_mut().filter(|file| file.node == node) {
            if paths.iter().any(|path| file.names.contains(*path)) {
                file.names.extend(file.elsewhere.clone());
            }
        }
    }

    pub(super) fn link(&mut self, paths: [&str; 2]) {
        self.linked.extend(paths.map(str::to_owned));
        self.spread_links();
    }

    /// Fails if the store at rest lacks something that was acknowledged, and that no program has given up.
    pub(super) fn check_at_rest(&self) -> Verdict {
        let is_kept = |it: &String| {
            self.given_up.contains(it) || self.stored.values().any(|stored| stored == it)
        };
        match self.acknowledged.iter().find(|it| !it.iter().any(is_kept)) {
            Some(lost) => Err(format!("{lost:?} is lost: the store has {:?}", self.stored)),
            None => Ok(()),
        }
    }
}
