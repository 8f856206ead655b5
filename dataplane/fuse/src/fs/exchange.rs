//! `RENAME_EXCHANGE`: one operation in a scratch mount, and three renames where an under store has the files. The kernel
//! holds both directories meanwhile, so programs that use this mount see only the result.

use super::{
    draft_log::Row,
    failure::{Failure, Result},
    file_system::Fs,
    links,
    request::RequestId,
};
use crate::inodes::Backing;
use forebay_proto::v1::ExchangeRow;
use forebay_types::{Code, Ino};
use forebay_vfs::Served;

/// Renames that make an exchange.
const RENAMES: usize = 3;

/// A directory and a name, as the kernel knows them.
type Entry<'a> = (Ino, &'a [u8]);

/// How far an exchange has got. Unlike other requests, it would undo itself if a successor of this process repeated it. To
/// be dropped when the kernel has the answer.
pub struct Exchange<'a> {
    request: RequestId,
    /// What a predecessor has noted last.
    begun: Option<ExchangeRow>,
    row: Option<Row<'a>>,
}

impl Exchange<'_> {
    fn note(&self, serial: Option<Ino>, step: usize) {
        if let Some(row) = &self.row {
            row.set_exchange(ExchangeRow {
                request: self.request.number(),
                serial: serial.map(|serial| serial.0),
                step: step as u32,
            });
        }
    }
}

impl<B: Backing> Fs<B> {
    /// Begins an exchange, or continues that of a predecessor.
    pub fn begin_exchange(&self, request: RequestId) -> Exchange<'_> {
        let log = self.drafts.log.as_ref();
        let (row, begun) = log.map(|log| log.exchange(request.number())).unzip();
        let begun = begun.flatten();
        Exchange {
            request,
            begun,
            row,
        }
    }

    /// Swaps what two names lead to.
    pub async fn exchange(
        &self,
        one: Entry<'_>,
        other: Entry<'_>,
        exchange: &Exchange<'_>,
    ) -> Result<()> {
        if exchange.begun.is_some_and(|begun| begun.serial.is_none()) {
            return self.exchange_by_renames(one, other, exchange).await;
        }
        let first = self.place(one.0, one.1).await?;
        let second = self.place(other.0, other.1).await?;
        let volume = self.volume();
        let (mount, is_scratch) = volume.mount_of(first.0).await?;
        if volume.mount_of(second.0).await?.0 != mount {
            let text = "the names are in different mounts";
            return Err(Failure::of(Code::CrossMount, text));
        }
        let (first, is_link) = links::resolve(volume, first).await?;
        let (second, is_other_link) = links::resolve(volume, second).await?;
        // The masters have a symbolic link under another name.
        if is_link != is_other_link || !is_scratch {
            return self.exchange_by_renames(one, other, exchange).await;
        }
        self.move_lease(one, other);
        self.move_lease(other, one);
        let is_due = |serial: Option<Ino>| {
            let begun = exchange.begun;
            let is_due = begun.is_none_or(|begun| begun.serial == serial.map(|serial| serial.0));
            if is_due {
                exchange.note(serial, 0);
            }
            is_due
        };
        Ok(volume.exchange(first, second, is_due).await?)
    }

    async fn exchange_by_renames(
        &self,
        one: Entry<'_>,
        other: Entry<'_>,
        exchange: &Exchange<'_>,
    ) -> Result<()> {
        let temporary = format!(".forebay-exchange-{}", exchange.request.number());
        let aside = (one.0, temporary.as_bytes());
        // The last two undo the first two.
        let steps = [
            (one, aside),
            (other, one),
            (aside, other),
            (one, other),
            (aside, one),
        ];
        let begun = exchange.begun.map(|begun| begun.step as usize);
        let take = async |step: usize| {
            exchange.note(None, step);
            let (from, to) = steps[step];
            self.rename(
                from,
                to,
                true,
                exchange.request.step(step, begun == Some(step)),
                Served::ANYBODY,
            )
            .await
        };
        let mut step = begun.unwrap_or(0);
        let mut failure = Failure::of(Code::Internal, "an exchange has failed");
        while step < RENAMES {
            match take(step).await {
                Ok(()) if step + 1 == RENAMES => return Ok(()),
                Ok(()) => step += 1,
                Err(first) => (step, failure) = (steps.len() - step, first),
            }
        }
        for step in step..steps.len() {
            if let Err(failure) = take(step).await {
                tracing::error!(%failure, name = %one.1.escape_ascii(), kept = temporary, "an exchange has failed halfway: rename the file back");
                break;
            }
        }
        Err(failure)
    }
}
