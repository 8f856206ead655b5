//! Finds names by a scan of the metadata, depth first.
//!
//! The cursor is the last path that was looked at, or the next of the permitted paths. It is resolved anew below those, so
//! it grants nothing.

mod pace;
mod pattern;
#[cfg(test)]
mod tests;

use forebay_meta::{Meta, Sieve};
use forebay_namespace::{
    error::Result,
    paths::{join, segments},
};
use forebay_proto::v1::{
    SearchRequest, SearchResponse, search_request::Kind, search_response::Found,
};
use forebay_types::{Attr, FileKind, Ino, Name};
use pace::Pace;
use pattern::Pattern;
use std::time::Instant;

const MAX_FOUND: usize = 1_000;

struct Search<'a> {
    meta: &'a Meta,
    request: &'a SearchRequest,
    pattern: Option<Pattern<'a>>,
    pace: Pace,
    answer: SearchResponse,
    /// The directories that are being scanned, each with its path and the last name.
    stack: Vec<(Ino, Vec<u8>, Option<Name>)>,
}

/// Blocks until the deadline at most.
pub(crate) fn search(
    meta: &Meta,
    request: &SearchRequest,
    deadline: Instant,
) -> Result<SearchResponse> {
    let pattern = (!request.name.is_empty())
        .then(|| Pattern::new(&request.name, request.ignores_case))
        .transpose()?;
    let mut roots = request
        .paths
        .iter()
        .map(|path| segments(path))
        .collect::<Result<Vec<_>>>()?;
    roots.sort();
    roots.dedup_by(|later, earlier| later.starts_with(earlier));
    let cursor = if request.cursor.is_empty() {
        Vec::new()
    } else {
        segments(&request.cursor)?
    };
    let mut search = Search {
        meta,
        request,
        pattern,
        pace: Pace::new(),
        answer: SearchResponse::default(),
        stack: Vec::new(),
    };
    roots.retain(|root| cursor.starts_with(root) || *root > cursor);
    for (at, root) in roots.iter().enumerate() {
        if at > 0 && (search.is_full() || Instant::now() >= deadline) {
            let names = root.iter().map(Name::as_bytes);
            search.answer.cursor = names.fold(b"/".to_vec(), join).into();
            break;
        }
        search.start(root, cursor.strip_prefix(&root[..]).unwrap_or_default())?;
        if let Some(cursor) = search.run(deadline)? {
            search.answer.cursor = cursor.into();
            break;
        }
    }
    Ok(search.answer)
}

impl Search<'_> {
    /// Goes to the position after a path below a root.
    fn start(&mut self, root: &[Name], below: &[Name]) -> Result<()> {
        let mut dir = Ino::ROOT;
        let mut path = b"/".to_vec();
        for (depth, name) in root.iter().chain(below).enumerate() {
            if depth >= root.len() {
                self.stack.push((dir, path.clone(), Some(name.clone())));
            }
            let Some(next) = self.meta.subdirectory(dir, name)? else {
                if depth < root.len() {
                    self.end_at(dir, name, path, depth + 1 == root.len())?;
                }
                return Ok(());
            };
            (dir, path) = (next, join(path, name.as_bytes()));
        }
        self.stack.push((dir, path, None));
        Ok(())
    }

    /// The path of a root has a name that is no directory.
    fn end_at(&mut self, dir: Ino, name: &Name, path: Vec<u8>, is_last: bool) -> Result<()> {
        match self.meta.lookup(dir, name)? {
            Some(attr) if is_last => {
                if self.wants_name(name.as_bytes(), attr.kind) && self.wants(&attr) {
                    self.add(join(path, name.as_bytes()), attr);
                }
            }
            None if self.is_unlisted(dir)? => self.answer.unlisted += 1,
            _ => self.answer.missing += 1,
        }
        Ok(())
    }

    fn add(&mut self, path: Vec<u8>, attr: Attr) {
        self.answer.found.push(Found {
            path: path.into(),
            attr: Some(attr.into()),
        });
    }

    fn is_full(&self) -> bool {
        let limit = Some(self.request.limit as usize).filter(|it| (1..MAX_FOUND).contains(it));
        self.answer.found.len() >= limit.unwrap_or(MAX_FOUND)
    }

    fn is_unlisted(&self, dir: Ino) -> Result<bool> {
        let state = self
            .meta
            .dir_state(dir)?
            .filter(|state| state.synced_ns.is_none());
        Ok(state
            .and_then(|state| self.meta.mount(state.mount?))
            .is_some_and(|mount| !mount.spec.is_scratch()))
    }

    /// Returns the cursor if it stops before the end.
    fn run(&mut self, deadline: Instant) -> Result<Option<Vec<u8>>> {
        while let Some((dir, path, after)) = self.stack.pop() {
            self.answer.unlisted += u64::from(after.is_none() && self.is_unlisted(dir)?);
            self.pace.give_way();
            let scanned = self.meta.scan(dir, after.as_ref(), self)?;
            self.answer.scanned += scanned.names as u64;
            let path_of = |name: &Name| join(path.clone(), name.as_bytes());
            for (name, attr) in scanned.found {
                self.add(path_of(&name), attr);
                if self.is_full() {
                    return Ok(Some(path_of(&name)));
                }
            }
            if let Some((name, directory)) = scanned.stop {
                let last = path_of(&name);
                if Instant::now() >= deadline {
                    return Ok(Some(last));
                }
                self.stack.push((dir, path, Some(name)));
                self.stack.extend(directory.map(|dir| (dir, last, None)));
            }
        }
        Ok(None)
    }
}

impl Sieve for Search<'_> {
    fn count_row(&self) {
        self.pace.count_row();
    }

    fn wants_name(&self, name: &[u8], kind: FileKind) -> bool {
        let has_size = self.request.min_size.or(self.request.max_size).is_some();
        let is_of_kind = match kind {
            FileKind::File => self.request.kind() != Kind::Directory,
            FileKind::Directory => self.request.kind() != Kind::File && !has_size,
        };
        is_of_kind && self.pattern.as_ref().is_none_or(|it| it.matches(name))
    }

    fn wants(&self, attr: &Attr) -> bool {
        self.request.min_size.is_none_or(|least| attr.size >= least)
            && self.request.max_size.is_none_or(|most| attr.size <= most)
            && self
                .request
                .modified_since_ns
                .is_none_or(|since| attr.mtime_ns >= since)
    }
}
