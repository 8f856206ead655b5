//! Rows of the first touch: nothing is known and nothing is cached, or what is known is due for a comparison. The store is far
//! away.

use super::{
    Row, Scale,
    bare::Bare,
    op,
    stage::{BUCKET, Stage, room},
    table::Unit,
};
use anyhow::ensure;
use forebay_testkit::s3::Stats;
use rand::{SeedableRng as _, rngs::SmallRng, seq::SliceRandom as _};
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// Bytes of a file.
const SIZE: u64 = 100_000;
/// Files of the directory with many.
const MANY: u64 = 200_000;
/// Directories of the walk, with a file in each.
const DIRECTORIES: u64 = 1_000;
const READERS: usize = 16;
/// Files to a directory of the tree that is read.
const FAN: u64 = 5;

/// How long the store takes, with the names of the rows: path, walk, in order, at random, tree.
const STORES: [(Duration, [&str; 5]); 3] = [
    (
        Duration::ZERO,
        [
            "path-0ms",
            "walk-0ms",
            "order-0ms",
            "random-0ms",
            "tree-0ms",
        ],
    ),
    (
        Duration::from_millis(20),
        [
            "path-20ms",
            "walk-20ms",
            "order-20ms",
            "random-20ms",
            "tree-20ms",
        ],
    ),
    (
        Duration::from_millis(50),
        [
            "path-50ms",
            "walk-50ms",
            "order-50ms",
            "random-50ms",
            "tree-50ms",
        ],
    ),
];

pub(super) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (latency, names) in STORES {
        say(&format!(
            "first touch of a store that answers after {latency:?}"
        ));
        rows.extend(measure(scale, latency, names)?);
    }
    say("the next epoch, after the sync interval");
    rows.extend(next_epoch(scale)?);
    Ok(rows)
}

fn measure(scale: &Scale, latency: Duration, names: [&'static str; 5]) -> anyhow::Result<Vec<Row>> {
    let files = scale.files.min(2_000);
    let many = MANY * scale.files / Scale::full().files;
    let mut stage = Stage::new(room(scale, 0, 1))?;
    stage.server.fill(BUCKET, "many/", many, 0, 1000)?;
    stage.server.fill(BUCKET, "walk/", DIRECTORIES, 1, 10)?;
    for directory in ["order/", "random/"] {
        stage.server.fill(BUCKET, directory, files, 0, SIZE)?;
    }
    stage.server.fill(BUCKET, "tree/", files, FAN, SIZE)?;
    stage.server.delay(latency)?;
    stage.mount(room(scale, 0, 1), None)?;
    let mount = stage.mount_point();
    let at = |what: &str| format!("{what}; the store answers after {latency:?}");
    let mut rows = Vec::new();

    let before = stage.server.stats()?;
    let begun = Instant::now();
    File::open(mount.join(format!("many/{:08}", many / 2)))?.read_exact(&mut [0])?;
    let seconds = begun.elapsed().as_secs_f64();
    let asked = stage.server.stats()? - before;
    let what = at(&format!(
        "first byte of a known path beside {many} others, with {} requests",
        asked.get + asked.list + asked.head
    ));
    rows.push(Row::bound(names[0], &what, Unit::Seconds, seconds, 1.0));

    let before = stage.server.stats()?;
    let begun = Instant::now();
    let found = walkdir::WalkDir::new(mount.join("walk")).into_iter();
    let found = found.filter(|entry| {
        entry
            .as_ref()
            .is_ok_and(|entry| entry.file_type().is_file())
    });
    ensure!(found.count() as u64 == DIRECTORIES, "a walk misses files");
    let seconds = begun.elapsed().as_secs_f64();
    let lists = (stage.server.stats()? - before).list;
    let what = at(&format!(
        "a walk over {DIRECTORIES} directories, with {lists} requests"
    ));
    rows.push(Row::bound(names[1], &what, Unit::Seconds, seconds, 10.0));

    let bare = Bare::new(&stage.server.endpoint, BUCKET)?;
    let what = at(
        "files of 100 KB in the order of their directory, one reader; bare: one GET after the other",
    );
    let mut order = Row::ratio(names[2], &what, Unit::FilesPerS, 1.0);
    let alone = bare.small("order/", files, 1, None)?;
    let paths = op::paths(&mount.join("order"), files);
    order.round(alone, op::read_files(&paths, SIZE, Duration::ZERO)?);
    rows.push(order);

    let what = at("the same in random order, 16 readers; bare: 16 GETs at a time");
    let mut random = Row::ratio(names[3], &what, Unit::FilesPerS, 0.9);
    let together = bare.small("random/", files, READERS, None)?;
    let paths = op::paths(&mount.join("random"), files);
    random.round(together, read_shuffled(paths)?);
    rows.push(random);

    let what = at(&format!(
        "a tree with {FAN} such files to a directory, read by one walker; bare: one GET after the other"
    ));
    let mut tree = Row::ratio(names[4], &what, Unit::FilesPerS, 1.0);
    tree.round(alone, read_tree(&mount.join("tree"), files)?);
    rows.push(tree);
    stage.finish()?;
    Ok(rows)
}

/// Reads a cached tree when all its directories are due.
fn next_epoch(scale: &Scale) -> anyhow::Result<Vec<Row>> {
    const INTERVAL: Duration = Duration::from_secs(5);
    const LATENCY: Duration = Duration::from_millis(20);
    let files = scale.files.min(5_000);
    let mut stage = Stage::new(room(scale, 0, 1))?;
    stage.server.fill(BUCKET, "tree/", files, FAN, SIZE)?;
    let sync = format!("sync={}s", INTERVAL.as_secs());
    stage.mount_with(room(scale, 0, 1), None, &[&sync])?;
    stage.load(Path::new("tree"))?;
    let tree = stage.mount_point().join("tree");
    let path = |file: u64| tree.join(format!("{:05}/{file:08}", file / FAN));
    stage.server.delay(LATENCY)?;
    let mut row = |name, how: &str, read: &dyn Fn() -> anyhow::Result<f64>| {
        thread::sleep(INTERVAL);
        let before = stage.server.stats()?;
        let rate = read()?;
        let Stats { list, head, .. } = stage.server.stats()? - before;
        let what = format!(
            "a cached tree after the sync interval, {how}, with {list} LIST and {head} HEAD; the store answers after {LATENCY:?}"
        );
        anyhow::Ok(Row::figure(name, &what, Unit::FilesPerS, rate))
    };
    let rows = vec![
        row("due-tree", "one walker", &|| read_tree(&tree, files))?,
        row("due-random", "16 readers in random order", &|| {
            read_shuffled((0..files).map(path).collect())
        })?,
    ];
    stage.finish()?;
    Ok(rows)
}

/// Files per second of reading them in random order, by several readers.
fn read_shuffled(mut paths: Vec<PathBuf>) -> anyhow::Result<f64> {
    let files = paths.len();
    paths.shuffle(&mut SmallRng::seed_from_u64(files as u64));
    let begun = Instant::now();
    thread::scope(|scope| {
        let parts = paths.chunks(files.div_ceil(READERS));
        let readers = parts.map(|part| scope.spawn(|| op::read_files(part, SIZE, Duration::ZERO)));
        let readers: Vec<_> = readers.collect();
        readers.into_iter().try_for_each(|reader| {
            let read = reader.join().expect("a reader does not panic");
            read.map(drop)
        })
    })?;
    Ok(files as f64 / begun.elapsed().as_secs_f64())
}

/// Files per second of walking a tree and reading its `files`.
fn read_tree(tree: &Path, files: u64) -> anyhow::Result<f64> {
    let (begun, mut bytes) = (Instant::now(), 0);
    for entry in walkdir::WalkDir::new(tree) {
        let entry = entry?;
        if entry.file_type().is_file() {
            bytes += std::fs::read(entry.path())?.len() as u64;
        }
    }
    ensure!(bytes == files * SIZE, "a walk misses bytes");
    Ok(files as f64 / begun.elapsed().as_secs_f64())
}
