//! `forebay fs mkdir`.

use super::editor::Editor;
use crate::{args::MkdirArgs, failure::Failure};
use forebay_types::Op;
use std::path::Path;

pub(super) async fn run(editor: &Editor, args: &MkdirArgs) -> Result<(), Failure> {
    let path = Path::new(&args.path);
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
