//! Rows that read what is in the cache.

use super::{
    Group, Row, Scale, op,
    rclone::Rclone,
    stage::{BUCKET, Stage, room},
    table::{Round, Side, Unit},
};
use anyhow::Context;
use forebay_testkit::{
    disk::{can_drop_caches, drop_caches},
    s3::synthetic,
};
use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

/// Other file systems that take turns with Forebay.
#[derive(Debug, clap::Args)]
pub struct Peers {
    /// Also measure cached reads through a mount by this rclone
    #[arg(long, value_name = "PROGRAM")]
    rclone: Option<PathBuf>,
    /// Also measure cached reads in this writable directory, such as a mount of JuiceFS
    #[arg(long, value_name = "DIR")]
    beside: Option<PathBuf>,
}

/// Directories with the same files.
type Sides = [(Side, PathBuf)];

pub(super) fn run(
    groups: &[Group],
    scale: &Scale,
    peers: &Peers,
    say: &dyn Fn(&str),
) -> anyhow::Result<Vec<Row>> {
    let beside = peers
        .beside
        .as_ref()
        .map(tempfile::tempdir_in)
        .transpose()
        .context("--beside needs a writable directory")?;
    let copies = 3 + u64::from(peers.rclone.is_some());
    say("loading the caches");
    let stage = loaded(scale, copies, &[])?;
    let writable = loaded(scale, 1, &["write=back"])?;
    let native = stage.scratch.make("native")?;
    write_tree(&native, scale)?;
    let mut sides = vec![
        (Side::Native, native.clone()),
        (Side::Ours, stage.mount_point()),
        (Side::Writable, writable.mount_point()),
    ];
    if let Some(beside) = &beside {
        write_tree(beside.path(), scale)?;
        sides.push((Side::Beside, beside.path().to_owned()));
    }
    let rclone = peers
        .rclone
        .as_ref()
        .map(|program| Rclone::mount(program, &stage))
        .transpose()?;
    if let Some(rclone) = &rclone {
        sides.push((Side::Rclone, rclone.mount_point.clone()));
    }
    for (_, mount) in &sides[1..] {
        read_tree(mount, scale)?;
        same_bytes(&[&native, mount].map(|side| side.join("large/00000000")))?;
    }

    let mut rows = Vec::new();
    for group in groups {
        rows.extend(match group {
            Group::Seq => sequential(&sides, scale, say)?,
            Group::Rand => random(&sides, scale, say)?,
            Group::Small => small(&sides, scale, say)?,
            Group::Stat => stat(&sides, scale, say)?,
            Group::List => list(&sides, scale, say)?,
            _ => Vec::new(),
        });
    }
    drop(rclone);
    writable.finish()?;
    stage.finish()?;
    Ok(rows)
}

/// A mount with all files in its cache, on a disk with room for `copies` of them.
fn loaded(scale: &Scale, copies: u64, options: &[&str]) -> anyhow::Result<Stage> {
    let mut stage = Stage::new(room(scale, copies, copies))?;
    stage.server.fill(BUCKET, "large/", 1, 0, scale.large)?;
    stage
        .server
        .fill(BUCKET, "small/", scale.files, 0, scale.file_size)?;
    stage.mount_with(room(scale, 1, 1), None, options)?;
    stage.load(Path::new("large"))?;
    stage.load(Path::new("small"))?;
    Ok(stage)
}

/// Reads every file once, which fills the cache of a peer.
fn read_tree(root: &Path, scale: &Scale) -> anyhow::Result<()> {
    op::sequential(&root.join("large/00000000"))?;
    let paths = op::paths(&root.join("small"), scale.files);
    op::read_files(&paths, scale.file_size, Duration::ZERO).map(drop)
}

fn write_tree(root: &Path, scale: &Scale) -> anyhow::Result<()> {
    write_files(&root.join("large"), 1, scale.large)?;
    write_files(&root.join("small"), scale.files, scale.file_size)
}

fn write_files(directory: &Path, count: u64, size: u64) -> anyhow::Result<()> {
    fs::create_dir(directory)?;
    for (index, path) in op::paths(directory, count).iter().enumerate() {
        let content = synthetic(index as u64, size);
        let mut file = File::create(path)?;
        let mut offset = 0;
        while offset < size {
            let piece = content.piece(offset, 1 << 20)?;
            file.write_all(&piece)?;
            offset += piece.len() as u64;
        }
    }
    Ok(())
}

/// Speed without the right bytes is worth nothing: looked at once, at some places.
fn same_bytes(paths: &[PathBuf; 2]) -> anyhow::Result<()> {
    use std::os::unix::fs::FileExt;
    let [native, ours] = paths.each_ref().map(File::open);
    let (native, ours) = (native?, ours.context("the mount lacks the file")?);
    let size = native.metadata()?.len();
    let (mut left, mut right) = (vec![0; 4096], vec![0; 4096]);
    for part in 0..64 {
        let offset = (size / 64 * part).min(size.saturating_sub(4096));
        native.read_exact_at(&mut left, offset)?;
        ours.read_exact_at(&mut right, offset)?;
        anyhow::ensure!(left == right, "other bytes through the mount at {offset}");
    }
    Ok(())
}

/// A pair of rows: with caches dropped, and again with what that left in them.
struct ColdAndWarm {
    cold: Row,
    warm: Row,
}

impl ColdAndWarm {
    /// Runs `measure` on all sides in turn; it gets the shortest time to go on for.
    fn run(
        mut self,
        sides: &Sides,
        scale: &Scale,
        mut measure: impl FnMut(&Path, Duration) -> anyhow::Result<f64>,
    ) -> anyhow::Result<Vec<Row>> {
        let drops = can_drop_caches();
        for _ in 0..scale.rounds {
            let (mut cold, mut warm) = (Round::new(), Round::new());
            for (side, path) in sides {
                if drops {
                    drop_caches()?;
                }
                cold.insert(*side, measure(path, Duration::ZERO)?);
                warm.insert(*side, measure(path, scale.warm)?);
            }
            if drops {
                self.cold.round_of(cold);
            }
            self.warm.round_of(warm);
        }
        Ok(vec![self.cold, self.warm])
    }
}

fn sequential(sides: &Sides, scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    say("sequential reads");
    ColdAndWarm {
        cold: Row::ratio(
            "seq-cold",
            "sequential 1 MiB, caches dropped",
            Unit::MibPerS,
            0.95,
        ),
        warm: Row::ratio("seq-warm", "sequential 1 MiB, warm", Unit::MibPerS, 0.95),
    }
    .run(sides, scale, |side, _| {
        op::sequential(&side.join("large/00000000"))
    })
}

fn random(sides: &Sides, scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    say("random direct reads");
    let mut rows = [
        Row::ratio("rand-1", "4 KiB random direct, 1 job", Unit::PerS, 0.90),
        Row::ratio("rand-4", "4 KiB random direct, 4 jobs", Unit::PerS, 0.90),
    ];
    for _ in 0..scale.rounds {
        for (row, jobs) in rows.iter_mut().zip([1, 4]) {
            let mut rates = Round::new();
            for (side, path) in sides {
                let file = path.join("large/00000000");
                rates.insert(*side, op::random_direct(&file, jobs, scale.random)?);
            }
            row.round_of(rates);
        }
    }
    Ok(rows.into())
}

fn small(sides: &Sides, scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    say("small files");
    ColdAndWarm {
        cold: Row::ratio(
            "small-cold",
            "110 KB files: open, read, close; caches dropped",
            Unit::FilesPerS,
            0.5,
        ),
        warm: Row::ratio(
            "small-warm",
            "110 KB files: open, read, close; warm",
            Unit::FilesPerS,
            0.35,
        ),
    }
    .run(sides, scale, |side, time| {
        let paths = op::paths(&side.join("small"), scale.files);
        op::read_files(&paths, scale.file_size, time)
    })
}

fn stat(sides: &Sides, scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    say("stat by path");
    ColdAndWarm {
        cold: Row::ratio(
            "stat-cold",
            "stat by path, caches dropped",
            Unit::PerS,
            0.25,
        ),
        warm: Row::ratio("stat-again", "stat by path, again", Unit::PerS, 0.9),
    }
    .run(sides, scale, |side, time| {
        op::stat(&op::paths(&side.join("small"), scale.files), time)
    })
}

fn list(sides: &Sides, scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    say("listing names");
    ColdAndWarm {
        cold: Row::ratio(
            "list-cold",
            "list names, caches dropped",
            Unit::NamesPerS,
            0.5,
        ),
        warm: Row::ratio("list-again", "list names, again", Unit::NamesPerS, 0.9),
    }
    .run(sides, scale, |side, time| {
        op::list(&side.join("small"), scale.files, time)
    })
}
