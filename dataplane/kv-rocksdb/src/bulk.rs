//! Builds a large database from sorted rows, without write buffers and compactions.

use crate::{Options, RocksKv, error::mapped, tuning};
use forebay_kv::Result;
use rocksdb::{IngestExternalFileOptions, SstFileWriter};
use std::path::{Path, PathBuf};

/// Writes a table file as a database would. The keys must ascend.
pub fn write_table<'a>(
    path: &Path,
    rows: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<()> {
    let options = tuning::options(&Options::default());
    let mut writer = SstFileWriter::create(&options);
    writer.open(path).map_err(mapped)?;
    rows.into_iter()
        .try_for_each(|(key, value)| writer.put(key, value))
        .map_err(mapped)?;
    writer.finish().map_err(mapped)
}

impl RocksKv {
    /// Moves such files into the database.
    pub fn ingest(&self, tables: Vec<PathBuf>) -> Result<()> {
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        self.db
            .ingest_external_file_opts(&options, tables)
            .map_err(mapped)
    }
}
