//! Reads the table of warm-ups.

use crate::{
    Meta, WarmupPosition,
    error::Result,
    table::{
        schema,
        warmup::{Following, Warmup},
    },
};
use bytes::Bytes;

impl Meta {
    pub fn warmups(&self) -> Result<Vec<(String, Warmup)>> {
        let rows = schema::warmups();
        let rows = self.kv.scan(rows.start.as_slice()..rows.end.as_slice());
        rows.map(|row| {
            let (key, value) = row?;
            Ok((schema::warmup_of(&key)?, schema::decode(&value, "warm-up")?))
        })
        .collect()
    }

    /// How far the run that is under way has come, if that was recorded.
    pub fn warmup_position(&self, name: &str) -> Result<Option<WarmupPosition>> {
        self.kv
            .get(&schema::position(name))?
            .map(|row| schema::decode(&row, "position of a warm-up"))
            .transpose()
    }

    /// The absolute path of the list of files that this run of a warm-up has, if any.
    pub fn warmup_list(&self, name: &str, run: &str) -> Result<Option<Bytes>> {
        let row = self.kv.get(&schema::file_list(name))?;
        let row = row.map(|row| schema::decode::<(String, Bytes)>(&row, "file list of a warm-up"));
        Ok(row
            .transpose()?
            .and_then(|(of, list)| (of == run).then_some(list)))
    }

    /// `None`: this run of the warm-up was not asked to follow new files.
    pub fn following(&self, name: &str, run: &str) -> Result<Option<Following>> {
        Following::load(&*self.kv.snapshot(), name, run)
    }
}
