//! Lists two stores as one. A listing fails if either store does.

use crate::{
    error::Result,
    under_store::{Depth, ListPage, Object, UnderStore},
};
use bytes::Bytes;
use forebay_types::Fingerprint;
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use std::{collections::HashSet, sync::Arc};
use xxhash_rust::xxh3::xxh3_128;

type Pages = BoxStream<'static, Result<ListPage>>;

/// The names of the first store, then the others of the second. Keeps a hash of each name, like every comparison.
/// The first one is listed again, because another cluster may have moved files there in the meantime.
pub(super) fn directory(stores: [Arc<dyn UnderStore>; 2], prefix: &[u8]) -> Pages {
    let prefix = prefix.to_vec();
    let mut seen = HashSet::new();
    let second = stores[1].clone();
    let pages = stream::iter([0, 1, 0])
        .flat_map(move |at: usize| stores[at].list(&prefix, Depth::Directory));
    let unseen = pages.map_ok(move |mut page| {
        page.objects
            .retain(|object| seen.insert(xxh3_128(&object.key)));
        page.prefixes.retain(|prefix| seen.insert(xxh3_128(prefix)));
        page
    });
    unseen
        .and_then(move |page| with_access(second.clone(), page))
        .boxed()
}

/// Gives the directories of a bucket the modes that they have in the second store, whose files they also show.
async fn with_access(second: Arc<dyn UnderStore>, mut page: ListPage) -> Result<ListPage> {
    for prefix in &page.prefixes {
        if !page.access.contains_key(prefix)
            && let Some(access) = second.directory_access(prefix).await?
        {
            page.access.insert(prefix.clone(), access);
        }
    }
    Ok(page)
}

/// Directory by directory. An empty directory of a file system shows as a marker, so that a rename by copies keeps it.
pub(super) fn recursive(stores: [Arc<dyn UnderStore>; 2], prefix: &[u8]) -> Pages {
    let walk = Walk {
        pages: directory(stores.clone(), prefix),
        stores,
        empty: None,
        waiting: Vec::new(),
    };
    stream::try_unfold(walk, Walk::next).boxed()
}

struct Walk {
    stores: [Arc<dyn UnderStore>; 2],
    pages: Pages,
    /// The subdirectory that is being listed, until it has shown a name.
    empty: Option<Bytes>,
    waiting: Vec<Bytes>,
}

impl Walk {
    async fn next(mut self) -> Result<Option<(ListPage, Walk)>> {
        loop {
            if let Some(mut page) = self.pages.try_next().await? {
                self.empty.take_if(|_| !page.is_empty());
                self.waiting.append(&mut page.prefixes);
                return Ok(Some((page, self)));
            }
            if let Some(key) = self.empty.take() {
                let objects = vec![Object {
                    key,
                    fingerprint: Fingerprint::default(),
                    mtime_ns: 0,
                    access: None,
                }];
                self.pages = stream::empty().boxed();
                return Ok(Some((
                    ListPage {
                        objects,
                        prefixes: Vec::new(),
                        ..ListPage::default()
                    },
                    self,
                )));
            }
            let Some(prefix) = self.waiting.pop() else {
                return Ok(None);
            };
            self.pages = directory(self.stores.clone(), &prefix);
            self.empty = Some(prefix);
        }
    }
}
