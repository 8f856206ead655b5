//! Several workers as one cache, counted at the S3 server.

pub(super) mod broadcast;
pub(super) mod elasticity;
pub(super) mod epochs;
pub(super) mod rules;
mod tree_model;

use super::{
    op,
    stage::{BUCKET, Stage},
};
use anyhow::ensure;
use forebay_testkit::cache_nodes::{CacheNodes, Hardware};
use rustix::fs::{Advice, fadvise};
use std::{fs::File, io, path::Path, thread};

/// So many files of so many bytes.
type Part = (u64, u64);

/// A path in the bucket, and its size.
type Object = (String, u64);

/// Four nodes in front of a bucket with a dataset.
struct Site {
    // In the order in which they must go.
    cache: CacheNodes,
    stage: Stage,
    objects: Vec<Object>,
    bytes: u64,
}

impl Site {
    const NODES: usize = 4;

    /// The dataset is `fill` times as large as all caches together.
    fn start(parts: &[Part], fill: f64) -> anyhow::Result<Site> {
        let bytes: u64 = parts.iter().map(|(count, size)| count * size).sum();
        let caches = (bytes as f64 / fill) as u64;
        let mut stage = Stage::new(caches.min(2 * bytes))?;
        let mut objects = Vec::new();
        for &(count, size) in parts {
            let directory = format!("{size}/");
            stage.server.fill(BUCKET, &directory, count, 0, size)?;
            let paths = op::paths(Path::new(&directory), count).into_iter();
            objects.extend(paths.map(|path| (path.display().to_string(), size)));
        }
        let store = (stage.server.endpoint.as_str(), &stage.server.credentials);
        let mut cache = CacheNodes::start(stage.scratch.path(), store, BUCKET, &[])?;
        cache.join(Site::NODES, &Hardware::disk(caches / Site::NODES as u64))?;
        Ok(Site {
            cache,
            stage,
            objects,
            bytes,
        })
    }

    /// Each node reads its share of the files, all at once. Returns what the store sent, in percent of the dataset.
    fn read(&mut self) -> anyhow::Result<f64> {
        let before = self.stage.server.stats()?.bytes;
        let share = self.objects.len().div_ceil(self.cache.nodes.len());
        thread::scope(|scope| {
            let shares = self.cache.nodes.iter().zip(self.objects.chunks(share));
            let readers = shares.map(|(node, objects)| {
                let dir = node.at("");
                scope.spawn(move || objects.iter().try_for_each(|object| read(&dir, object)))
            });
            let readers: Vec<_> = readers.collect();
            readers
                .into_iter()
                .try_for_each(|reader| reader.join().expect("readers do not panic"))
        })?;
        self.fetched_since(before)
    }

    /// What the store sent after it had sent `before` bytes, in percent of the dataset.
    fn fetched_since(&mut self, before: u64) -> anyhow::Result<f64> {
        Ok(100.0 * (self.stage.server.stats()?.bytes - before) as f64 / self.bytes as f64)
    }
}

/// Leaves nothing in the kernel's cache, which would count as hits.
fn read(mount: &Path, (path, size): &Object) -> anyhow::Result<()> {
    let file = File::open(mount.join(path))?;
    let read = io::copy(
        &mut io::BufReader::with_capacity(1 << 20, &file),
        &mut io::sink(),
    )?;
    ensure!(read == *size, "{path}: {read} bytes");
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}
