//! `forebay fs mv`.

use super::editor::Editor;
use crate::{args::MvArgs, failure::Failure};
use forebay_types::Op;
use std::path::Path;

pub(super) async fn run(editor: &Editor, args: &MvArgs) -> Result<(), Failure> {
    let source = Path::new(&args.source);
    let from = editor.entry(source).await?;
    editor.check_movable(&from).await?;
    from.existing()?;
    let to = editor.destination(&args.target, source.file_name()).await?;
    if to.found.is_some() {
        editor.check_movable(&to).await?;
    }
    let rename = Op::Rename {
        parent: from.parent.ino,
        name: from.name.clone(),
        new_parent: to.parent.ino,
        new_name: to.name,
        no_replace: false,
    };
    editor.apply(&from, rename).await
}
