//! `forebay fs mkdir`.

use super::editing::Editing;
use crate::{args::MkdirArgs, failure::Failure};
use forebay_types::Op;
use std::path::Path;

pub(super) async fn run(editing: &Editing, args: &MkdirArgs) -> Result<(), Failure> {
    let local = Path::new(&args.path);
    if args.parents && editing.is_in_mount && local.is_dir() {
        return Ok(());
    }
    editing.change(local, create(editing, args)).await
}

async fn create(editing: &Editing, args: &MkdirArgs) -> Result<(), Failure> {
    let editor = &editing.editor;
    let path = Path::new(&editing.path);
    let mut paths = vec![path];
    if args.parents {
        paths.extend(
            path.ancestors()
                .skip(1)
                .filter(|above| above.parent().is_some()),
        );
    }
    for path in paths.into_iter().rev() {
        let entry = editor.entry(path).await?;
        if !(args.parents && entry.is_directory()) {
            let (parent, name, access) =
                (entry.parent.ino, entry.name.clone(), entry.access(0o777));
            editor
                .apply(
                    &entry,
                    Op::Mkdir {
                        parent,
                        name,
                        access,
                    },
                )
                .await?;
        }
    }
    Ok(())
}
