//! Reads the index file by file.

use super::{FILE, FileRow, Index, ORIGIN, Origin, PIN, key, page_key, parse};
use crate::file::pieces::{self, Pieces};
use forebay_kv::{Batch, Error, Scan};
use forebay_types::{
    FileId, PageIndex,
    page::{bytes_of, page_count},
};
use std::iter::{Peekable, from_fn};

/// The rows with the id of a file. Any may be missing: older versions drop files without knowing all.
pub(crate) struct Stored {
    pub(crate) id: FileId,
    pub(crate) row: Option<FileRow>,
    /// With the pieces of those that are partial.
    pub(crate) pages: Vec<(PageIndex, Option<Pieces>)>,
    pub(crate) origin: Option<Origin>,
    pub(crate) is_pinned: bool,
    /// The keys of those that make no sense.
    unreadable: Vec<Vec<u8>>,
}

impl Stored {
    pub(crate) fn none(id: FileId) -> Stored {
        Stored {
            id,
            row: None,
            pages: Vec::new(),
            origin: None,
            is_pinned: false,
            unreadable: Vec::new(),
        }
    }

    /// `None`: the row is unreadable.
    fn take(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match (key[0], parse(key)?.1) {
            (FILE, []) => self.row = Some(postcard::from_bytes(value).ok()?),
            (FILE, page) => {
                let page = PageIndex::from_be_bytes(page.try_into().ok()?);
                let size = self.row.filter(|row| page < page_count(row.size))?.size;
                let pieces = match value.len() {
                    4 => None,
                    _ => Some(pieces_in(value, page, size)?),
                };
                self.pages.push((page, pieces));
            }
            (ORIGIN, []) => self.origin = Some(postcard::from_bytes(value).ok()?),
            (PIN, []) => self.is_pinned = true,
            _ => return None,
        }
        Some(())
    }

    /// Deletes the unreadable rows, and all others unless the file `is_kept`.
    pub(crate) fn deletions(&self, is_kept: bool) -> Batch {
        let kinds = [
            (FILE, self.row.is_some()),
            (ORIGIN, self.origin.is_some()),
            (PIN, self.is_pinned),
        ];
        let own = kinds
            .into_iter()
            .filter(|(_, exists)| *exists)
            .map(|(kind, _)| key(kind, self.id));
        let own = own.chain(self.pages.iter().map(|(page, _)| page_key(self.id, *page)));
        let mut batch = Batch::default();
        for key in (!is_kept)
            .then_some(own)
            .into_iter()
            .flatten()
            .chain(self.unreadable.iter().cloned())
        {
            batch.delete(key);
        }
        batch
    }
}

/// `None`: the row is unreadable.
fn pieces_in(row: &[u8], page: PageIndex, size: u64) -> Option<Pieces> {
    let (mask, sum) = row.split_first_chunk()?;
    let pieces = Pieces {
        mask: u64::from_be_bytes(*mask),
        sum: u32::from_be_bytes(sum.try_into().ok()?),
    };
    let possible = pieces::mask_of(&bytes_of(page..page + 1, size));
    (pieces.mask != 0 && pieces.mask & !possible == 0).then_some(pieces)
}

impl Index {
    /// All files in the order of their ids, or `only` one.
    pub(crate) fn stored(
        &self,
        only: Option<FileId>,
    ) -> impl Iterator<Item = Result<Stored, Error>> {
        let mut tables = [FILE, ORIGIN, PIN].map(|kind| {
            let (start, end) = only.map_or((vec![kind], vec![kind + 1]), |id| {
                (key(kind, id), [key(kind, id), vec![0xff; 5]].concat())
            });
            self.kv.scan(start.as_slice()..end.as_slice()).peekable()
        });
        from_fn(move || self.next_file(&mut tables).transpose())
    }

    fn next_file(&self, tables: &mut [Peekable<Scan<'_>>]) -> Result<Option<Stored>, Error> {
        let id_of =
            |pair: &Result<(Vec<u8>, Vec<u8>), Error>| Some(parse(&pair.as_ref().ok()?.0)?.0);
        for table in &mut *tables {
            while let Some(pair) = table.next_if(|pair| id_of(pair).is_none()) {
                let mut batch = Batch::default();
                batch.delete(pair?.0);
                self.write(&batch)?;
            }
        }
        let Some(id) = tables
            .iter_mut()
            .filter_map(|table| id_of(table.peek()?))
            .min()
        else {
            return Ok(None);
        };
        let mut stored = Stored::none(id);
        for table in tables {
            while let Some(pair) = table.next_if(|pair| id_of(pair) == Some(id)) {
                let (key, value) = pair?;
                if stored.take(&key, &value).is_none() {
                    stored.unreadable.push(key);
                }
            }
        }
        Ok(Some(stored))
    }

    pub(crate) fn ids_from(
        &self,
        first: Option<FileId>,
    ) -> impl Iterator<Item = Result<FileId, Error>> {
        let start = first.map_or(vec![FILE], |id| key(FILE, id));
        let of_file = |(key, _): (Vec<u8>, _)| {
            parse(&key)
                .filter(|(_, page)| page.is_empty())
                .map(|(id, _)| id)
        };
        self.kv
            .scan(start.as_slice()..&[FILE + 1])
            .filter_map(move |pair| pair.map(of_file).transpose())
    }
}
