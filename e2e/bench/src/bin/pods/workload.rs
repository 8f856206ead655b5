//! What runs in the pod. Each workload prints the seconds of its phases on one line.

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use std::{
    fs::{self, File},
    hint::black_box,
    io::{self, Read as _, Write as _},
    os::{fd::IntoRawFd as _, unix::fs::FileExt as _},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// Where the pod has its `emptyDir`.
pub(crate) const NATIVE: &str = "/native";
/// Files in each directory of a tree.
pub(crate) const PER_DIRECTORY: u64 = 1000;
const BLOCK: usize = 4 << 10;
const MIB: usize = 1 << 20;
/// Reads are repeated for at least this long.
const SHORTEST: Duration = Duration::from_millis(500);
/// Threads that load files into the cache.
const LOADERS: usize = 8;

#[derive(Subcommand)]
pub(crate) enum Workload {
    /// Keeps the pod running
    Idle,
    /// Writes a tree like those in the bucket
    Fill {
        dir: PathBuf,
        files: u64,
        size: usize,
    },
    /// Reads a tree into the cache
    Load { dir: PathBuf, files: u64 },
    /// Calls stat on the files of a tree; prints the time of one warm pass
    Stat { dir: PathBuf, files: u64 },
    /// Opens, reads and closes the files of a tree; prints the time of one warm pass
    Read {
        dir: PathBuf,
        files: u64,
        size: usize,
    },
    /// Creates, writes and closes files of 4 KiB in a new directory
    Create { dir: PathBuf, files: u64 },
    /// Removes a directory with its files, by the calls of `rm -r`
    Remove { dir: PathBuf },
    /// Writes a new file in blocks of 1 MiB; prints the times of open, writes and close
    Write { file: PathBuf, mebibytes: usize },
    /// Writes random blocks of a cached file; prints the times of open, first write, other writes and close
    Edit {
        file: PathBuf,
        writes: usize,
        seed: u64,
    },
}

impl Workload {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let phases = match self {
            Workload::Idle => loop {
                thread::park();
            },
            Workload::Fill { dir, files, size } => write_all(&tree(&dir, files), size)?,
            Workload::Load { dir, files } => load(&tree(&dir, files))?,
            Workload::Stat { dir, files } => {
                repeat(&tree(&dir, files), |path| Ok(fs::metadata(path).map(drop)?))?
            }
            Workload::Read { dir, files, size } => {
                let mut buffer = vec![0; size + 1];
                repeat(&tree(&dir, files), |path| {
                    let read = read(path, &mut buffer)?;
                    ensure!(read == size, "read {read} bytes instead of {size}");
                    Ok(())
                })?
            }
            Workload::Create { dir, files } => {
                let paths: Vec<_> = (0..files).map(|n| dir.join(file_name(n))).collect();
                write_all(&paths, BLOCK)?
            }
            Workload::Remove { dir } => {
                let mut watch = Stopwatch::start();
                fs::remove_dir_all(dir)?;
                watch.lap();
                watch.phases
            }
            Workload::Write { file, mebibytes } => write(&file, mebibytes)?,
            Workload::Edit { file, writes, seed } => edit(&file, writes, seed)?,
        };
        let phases: Vec<_> = phases.iter().map(f64::to_string).collect();
        println!("{}", phases.join(" "));
        Ok(())
    }
}

pub(crate) fn file_name(number: u64) -> String {
    format!("f{number:06}")
}

/// The paths that `Bucket::fill_many` uses.
fn tree(dir: &Path, files: u64) -> Vec<PathBuf> {
    let path = |n| dir.join(format!("d{:04}/{}", n / PER_DIRECTORY, file_name(n)));
    (0..files).map(path).collect()
}

struct Stopwatch {
    last: Instant,
    phases: Vec<f64>,
}

impl Stopwatch {
    fn start() -> Stopwatch {
        Stopwatch {
            last: Instant::now(),
            phases: Vec::new(),
        }
    }

    fn lap(&mut self) {
        let now = Instant::now();
        self.phases.push((now - self.last).as_secs_f64());
        self.last = now;
    }
}

/// Dropping a file would hide the error of `close`, which reports a failed commit.
#[expect(unsafe_code, reason = "std cannot report the error of close")]
fn close(file: File) -> io::Result<()> {
    unsafe extern "C" {
        fn close(descriptor: i32) -> i32;
    }
    // SAFETY: the file has given up its descriptor.
    match unsafe { close(file.into_raw_fd()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The mount and the `emptyDir` get equal numbers.
fn random(mut state: u64) -> impl Iterator<Item = u64> {
    std::iter::repeat_with(move || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state >> 32
    })
}

fn noise(size: usize) -> Vec<u8> {
    random(1).take(size).map(|number| number as u8).collect()
}

/// Gives each measurement the same start: no writeback is pending, and `bytes` of memory were just
/// freed. A hypervisor takes back memory that stays free, and its next use is several times slower.
fn prepare(bytes: usize) -> io::Result<()> {
    rustix::fs::syncfs(File::open(NATIVE)?)?;
    drop(black_box(vec![1_u8; bytes]));
    Ok(())
}

fn write_all(paths: &[PathBuf], size: usize) -> anyhow::Result<Vec<f64>> {
    let content = noise(size);
    for path in paths.iter().step_by(PER_DIRECTORY as usize) {
        fs::create_dir_all(path.parent().context("no directory")?)?;
    }
    prepare(0)?;
    let mut watch = Stopwatch::start();
    for path in paths {
        let written = File::create(path).and_then(|mut file| {
            file.write_all(&content)?;
            close(file)
        });
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    watch.lap();
    Ok(watch.phases)
}

/// Reads to the end of a file, and returns its size.
fn read(path: &Path, buffer: &mut [u8]) -> io::Result<usize> {
    let (mut file, mut size) = (File::open(path)?, 0);
    loop {
        match file.read(buffer)? {
            0 => return Ok(size),
            bytes => size += bytes,
        }
    }
}

fn load(paths: &[PathBuf]) -> anyhow::Result<Vec<f64>> {
    let load = |part: &[PathBuf]| {
        let mut buffer = vec![0; MIB];
        part.iter().try_for_each(|path| {
            let read = read(path, &mut buffer).map(drop);
            read.with_context(|| format!("cannot read {}", path.display()))
        })
    };
    let mut watch = Stopwatch::start();
    thread::scope(|scope| {
        let parts = paths.chunks(paths.len().div_ceil(LOADERS));
        let loaders: Vec<_> = parts.map(|part| scope.spawn(move || load(part))).collect();
        let mut loaders = loaders.into_iter();
        loaders.try_for_each(|loader| loader.join().expect("a loader does not panic"))
    })?;
    watch.lap();
    Ok(watch.phases)
}

/// The mean time of a pass over all paths, after one pass that is not counted.
fn repeat(
    paths: &[PathBuf],
    mut call: impl FnMut(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<f64>> {
    let mut pass = || {
        let mut paths = paths.iter();
        paths.try_for_each(|path| call(path).with_context(|| path.display().to_string()))
    };
    pass()?;
    let (start, mut passes) = (Instant::now(), 0);
    while passes == 0 || start.elapsed() < SHORTEST {
        pass()?;
        passes += 1;
    }
    Ok(vec![start.elapsed().as_secs_f64() / f64::from(passes)])
}

fn write(path: &Path, mebibytes: usize) -> anyhow::Result<Vec<f64>> {
    let block = noise(MIB);
    fs::create_dir_all(path.parent().context("no directory")?)?;
    // For the file, its second copy and the store.
    prepare(3 * mebibytes * MIB)?;
    let mut watch = Stopwatch::start();
    let mut file = File::create(path)?;
    watch.lap();
    for _ in 0..mebibytes {
        file.write_all(&block)?;
    }
    watch.lap();
    close(file)?;
    watch.lap();
    Ok(watch.phases)
}

fn edit(path: &Path, writes: usize, seed: u64) -> anyhow::Result<Vec<f64>> {
    let size = read(path, &mut vec![0; MIB])?;
    let offset = |number| number % (size / BLOCK) as u64 * BLOCK as u64;
    let offsets: Vec<u64> = random(seed).take(writes).map(offset).collect();
    let (first, others) = offsets.split_first().context("no writes")?;
    let block = noise(BLOCK);
    prepare(3 * size)?;
    let mut watch = Stopwatch::start();
    let file = File::options().write(true).open(path)?;
    watch.lap();
    file.write_all_at(&block, *first)?;
    watch.lap();
    for offset in others {
        file.write_all_at(&block, *offset)?;
    }
    watch.lap();
    close(file)?;
    watch.lap();
    Ok(watch.phases)
}
