//! `forebay fs cat`.

use crate::{cluster::Target, failure::Failure};
use forebay_client::{ReadAhead, RemoteReader};
use forebay_rpc::Dialer;
use forebay_types::FileKind;
use forebay_vfs::{Vfs, Volume};
use std::{io::Write, sync::Arc};

const CHUNK: u64 = 4 << 20;
const READ_AHEAD: u64 = 64 << 20;

/// Streams the file from the workers to standard output.
pub(crate) async fn run(dialer: &Dialer, target: &Target) -> Result<(), Failure> {
    let attr = target.resolve().await?.attr;
    if attr.kind == FileKind::Directory {
        return Err(Failure::run(format!("{}: is a directory", target.shown())));
    }
    let remote = RemoteReader::new(
        dialer,
        target.master.addresses(),
        &ReadAhead::new(READ_AHEAD),
    );
    let vfs = Vfs::new(target.namespace(), None, Arc::new(remote));
    let file = Volume::new(Arc::new(vfs), None, None)
        .open(attr.ino)
        .await?;
    let size = file.size();
    let mut out = std::io::stdout().lock();
    let mut offset = 0;
    while offset < size {
        let bytes = file.read(offset..offset + CHUNK).await?;
        if bytes.is_empty() {
            return Err(Failure::run(format!(
                "{}: unexpected end of file at byte {offset} of {size}",
                target.shown(),
            )));
        }
        offset += bytes.len() as u64;
        out.write_all(&bytes)?;
    }
    out.flush()?;
    Ok(())
}
