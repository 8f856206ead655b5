//! Commits of tables. A writer gives its commit a name by `link` or `RENAME_NOREPLACE`, after it has closed the data files.

use super::shared::Volume;
use crate::draft::Draft;
use forebay_client::Result;
use forebay_types::Ino;
use std::sync::Arc;

impl Volume {
    /// If `dir` belongs to a table, uploads the dirty files of that table, and returns `true`.
    pub(super) async fn prepare_commit(&self, dir: Ino) -> Result<bool> {
        let behavior = self.namespace().present_behavior(dir).await?;
        let Some(length) = behavior.table_prefix else {
            return Ok(false);
        };
        let (mount, mut table) = self.vfs().keys_in(dir).await?;
        table.truncate(length as usize);
        let is_of_table = |draft: &Arc<Draft>| {
            let key = draft.key();
            key.is_some_and(|(of, key)| of == mount && key.starts_with(&table))
        };
        let mut files = self.drafts.written();
        files.retain(is_of_table);
        let upload = || self.commit_dirty(files.clone());
        self.vfs().outlast(dir, upload).await?;
        Ok(true)
    }
}
