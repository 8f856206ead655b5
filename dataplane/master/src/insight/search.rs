//! Finds names by a scan of the metadata, depth first.
//!
//! The cursor is the last path that was looked at. It is resolved anew below the permitted paths, so it grants nothing.

use crate::{
    access::node::join,
    error::{Error, Result},
    namespace::tree::segments,
};
use forebay_meta::Meta;
use forebay_proto::v1::{
    SearchRequest, SearchResponse, search_request::Kind, search_response::Found,
};
use forebay_types::{Attr, Code, FileKind, Ino, Name};
use globset::{Glob, GlobMatcher};
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, time::Instant};

const MAX_FOUND: usize = 1_000;
/// Bytes of the longest glob.
const MAX_GLOB: usize = 256;
/// Names between two looks at the clock.
const STRETCH: usize = 8_192;

struct Search<'a> {
    meta: &'a Meta,
    request: &'a SearchRequest,
    glob: Option<GlobMatcher>,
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
    let invalid = |text| Error::new(Code::InvalidArgument, text);
    if request.name.len() > MAX_GLOB {
        return Err(invalid(format!(
            "the glob has more than {MAX_GLOB} bytes: shorten it"
        )));
    }
    let glob = (!request.name.is_empty())
        .then(|| Glob::new(&request.name))
        .transpose();
    let glob = glob
        .map_err(|error| invalid(format!("invalid glob: {}", error.kind())))?
        .map(|it| it.compile_matcher());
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
        glob,
        answer: SearchResponse::default(),
        stack: Vec::new(),
    };
    for root in roots {
        match cursor.strip_prefix(&root[..]) {
            None if root < cursor => continue,
            below => search.start(&root, below.unwrap_or_default())?,
        }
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
        let (mut dir, mut path) = (Ino::ROOT, b"/".to_vec());
        for (depth, name) in root.iter().chain(below).enumerate() {
            if depth >= root.len() {
                self.stack.push((dir, path.clone(), Some(name.clone())));
            }
            let Some(next) = self.meta.subdirectory(dir, name)? else {
                self.answer.unlisted += u64::from(depth < root.len() && self.is_unlisted(dir)?);
                return Ok(());
            };
            (dir, path) = (next, join(path, name.as_bytes()));
        }
        self.stack.push((dir, path, None));
        Ok(())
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
        let limit = Some(self.request.limit as usize)
            .filter(|it| (1..MAX_FOUND).contains(it))
            .unwrap_or(MAX_FOUND);
        while let Some((dir, path, after)) = self.stack.pop() {
            self.answer.unlisted += u64::from(after.is_none() && self.is_unlisted(dir)?);
            let scanned = self
                .meta
                .scan(dir, after.as_ref(), STRETCH, &|name, kind| {
                    self.wants_name(name, kind)
                })?;
            self.answer.scanned += scanned.names as u64;
            let path_of = |name: &Name| join(path.clone(), name.as_bytes());
            for (name, attr) in scanned.found {
                if self.wants(&attr) {
                    self.answer.found.push(Found {
                        path: path_of(&name).into(),
                        attr: Some(attr.into()),
                    });
                    if self.answer.found.len() == limit {
                        return Ok(Some(path_of(&name)));
                    }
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

    fn wants_name(&self, name: &[u8], kind: FileKind) -> bool {
        let has_size = self.request.min_size.or(self.request.max_size).is_some();
        let is_of_kind = match kind {
            FileKind::File => self.request.kind() != Kind::Directory,
            FileKind::Directory => self.request.kind() != Kind::File && !has_size,
        };
        is_of_kind
            && self
                .glob
                .as_ref()
                .is_none_or(|glob| glob.is_match(OsStr::from_bytes(name)))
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
