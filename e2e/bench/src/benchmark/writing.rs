//! Rows of writing: `write=back` and scratch against the native directory, `write=through` against the same uploads without Forebay.

use super::{
    Row, Scale,
    bare::Bare,
    op,
    stage::{BUCKET, Stage, room},
    table::Unit,
};
use std::{fs, path::Path, thread, time::Duration};

/// Bytes of a small file in a store that is far away, …
const OBJECT: u64 = 100_000;
/// … how long that takes to answer, …
const LATENCY: Duration = Duration::from_millis(20);
/// … and how many programs write at the same time.
const WRITERS: u64 = 16;
/// Small files that the cache keeps until the store has them: fewer than the most that it would.
const FILES: u64 = 800;
/// Large files for each round of the other rows. One takes a fraction of a second, and that varies by a factor of five.
const LARGE_ROUNDS: usize = 3;
const SCRATCH: &str = "scratch:";

pub(super) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let bucket = format!("s3://{BUCKET}");
    // First, because the others delete many files: ext4 without a journal creates files slowly for a minute after that.
    let mut rows = on_disk(("scratch", "scratch"), SCRATCH, &[], scale, say)?;
    rows.extend(on_disk(
        ("write-back", "write=back"),
        &bucket,
        &["write=back"],
        scale,
        say,
    )?);
    rows.extend(through(scale, say)?);
    rows.push(memory(scale, say)?);
    Ok(rows)
}

/// Rows of a mode in which `close` waits for no under store. `id` starts their names, and `mode` their descriptions.
fn on_disk(
    (id, mode): (&str, &str),
    uri: &str,
    options: &[&str],
    scale: &Scale,
    say: &dyn Fn(&str),
) -> anyhow::Result<Vec<Row>> {
    let mut stage = Stage::new(6 * scale.large)?;
    let native = stage.scratch.make("native")?;
    stage.mount_uri(uri, 8 * scale.large, None, options)?;
    let sides = [&native, &stage.mount_point()];
    let mut large = Row::ratio(
        &format!("{id}-large"),
        &format!("{mode}: a large file in 1 MiB writes, until close returns"),
        Unit::MibPerS,
        0.8,
    );
    let mut random = [("random", "O_WRONLY"), ("random-rdwr", "O_RDWR")].map(|(name, flag)| {
        let what = format!("{mode}: 4 KiB random writes into it, {flag}, without open and close");
        Row::ratio(&format!("{id}-{name}"), &what, Unit::PerS, 0.8)
    });
    let mut small = [1, 4].map(|writers| {
        let name = match writers {
            1 => format!("{id}-small"),
            _ => format!("{id}-small-4"),
        };
        let what =
            format!("{mode}: create, write 4 KiB, close; {writers} at a time in one directory");
        let row = Row::ratio(&name, &what, Unit::FilesPerS, 0.0).reaching(1_000.0);
        (writers, row)
    });
    // First, because the disk is busy for a while after a large file, and a commit has to wait for it.
    say(&format!("{mode}, small files"));
    for round in 1..=scale.rounds {
        for (writers, row) in &mut small {
            let [native, ours] = sides.map(|side| {
                let directory = side.join(format!("small-{writers}-{round}"));
                fs::create_dir(&directory)?;
                let rate = op::write_files(&directory, FILES.min(scale.files), 4096, *writers)?;
                if uri != SCRATCH {
                    // The cache would not keep the files of all rounds for the store.
                    remove_files(&directory)?;
                }
                anyhow::Ok(rate)
            });
            row.round(native?, ours?);
        }
    }
    say(&format!("{mode}, a large file"));
    for _ in 0..LARGE_ROUNDS * scale.rounds {
        await_deletions(&stage, scale)?;
        let [alone, ours] = sides.map(|side| {
            free_memory(&native, scale.large)?;
            let rate = op::write_large(&side.join("large"), scale.large)?;
            fs::remove_file(side.join("large"))?;
            anyhow::Ok(rate)
        });
        large.round(alone?, ours?);
    }
    for round in 1..=scale.rounds {
        say(&format!("{mode}, round {round} of {}", scale.rounds));
        await_deletions(&stage, scale)?;
        let mut figures = [[0.0; 2]; 2];
        for (side, figures) in sides.into_iter().zip(&mut figures) {
            let file = side.join("large");
            // As Forebay writes its own. On ext4, larger pieces make each later write slower.
            op::write_in_pieces(&file, scale.large, 256 << 10)?;
            figures[1] = op::random_writes(&file, true, scale.random)?;
            figures[0] = op::random_writes(&file, false, scale.random)?;
            fs::remove_file(&file)?;
        }
        let [native, ours] = figures;
        random[0].round(native[0], ours[0]);
        random[1].round(native[1], ours[1]);
    }
    stage.finish()?;
    let small = small.into_iter().map(|(_, row)| row);
    Ok([large].into_iter().chain(random).chain(small).collect())
}

fn through(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let mut stage = Stage::new(room(scale, 4, 1))?;
    let native = stage.scratch.make("native")?;
    stage.mount_with(8 * scale.large, None, &["write=through"])?;
    let bare = Bare::new(&stage.server.endpoint, BUCKET)?;
    let mount = stage.mount_point();
    let mut large = Row::ratio(
        "write-through-large",
        "write=through: a large file, until close returns; bare: upload of the finished file",
        Unit::MibPerS,
        0.7,
    );
    let mut small = Row::ratio(
        "write-through-small",
        "write=through: 100 KB files, 16 writers; bare: 16 PUTs at a time; the store answers after 20 ms",
        Unit::FilesPerS,
        0.7,
    );
    // First, because the disk is busy for a while after a large file, and a commit has to wait for it.
    say("write=through, small files");
    let files = FILES.min(scale.files);
    stage.server.delay(LATENCY)?;
    for round in 1..=scale.rounds {
        let directory = mount.join(format!("small-{round}"));
        fs::create_dir(&directory)?;
        let alone = bare.put(&format!("bare/{round}-"), files, OBJECT, WRITERS as usize)?;
        small.round(alone, op::write_files(&directory, files, OBJECT, WRITERS)?);
    }
    stage.server.delay(Duration::ZERO)?;
    let finished = native.join("large");
    op::write_large(&finished, scale.large)?;
    for round in 1..=scale.rounds {
        say(&format!("write=through, round {round} of {}", scale.rounds));
        free_memory(&native, scale.large)?;
        let alone = bare.upload(&format!("bare/{round}"), &finished)?;
        free_memory(&native, scale.large)?;
        large.round(alone, op::write_large(&mount.join("large"), scale.large)?);
        fs::remove_file(mount.join("large"))?;
    }
    stage.finish()?;
    Ok(vec![large, small])
}

fn memory(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Row> {
    const BUDGET_MIB: u32 = 256;
    say("write=through, memory");
    let size = scale.large;
    let mut stage = Stage::new(WRITERS * size)?;
    stage.mount_with(
        WRITERS * size,
        Some(u64::from(BUDGET_MIB) << 20),
        &["write=through"],
    )?;
    thread::scope(|scope| {
        let paths = (0..WRITERS).map(|n| stage.mount_point().join(n.to_string()));
        let writers: Vec<_> = paths
            .map(|path| scope.spawn(move || op::write_large(&path, size)))
            .collect();
        writers
            .into_iter()
            .try_for_each(|writer| writer.join().expect("a writer does not panic").map(drop))
    })?;
    let (_, peak) = stage.local().process.memory()?;
    stage.finish()?;
    let what = format!(
        "resident memory at its highest, budget {BUDGET_MIB} MiB: {WRITERS} writers of {} MiB",
        size >> 20
    );
    Ok(Row::bound(
        "write-memory",
        &what,
        Unit::Mib,
        (peak >> 20) as f64,
        (BUDGET_MIB + 100).into(),
    ))
}

/// A virtual machine gives free memory back to its host within seconds, and writes to such memory four times as slowly. So each
/// side gets `bytes` that were just freed.
fn free_memory(native: &Path, bytes: u64) -> anyhow::Result<()> {
    let ballast = native.join("ballast");
    op::write_large(&ballast, bytes)?;
    Ok(fs::remove_file(&ballast)?)
}

/// Waits until the free space stops growing. The worker deletes the files of the last round in the background, which would
/// take a core from the next one. The native side has deleted its own by then, and that is not measured either.
fn await_deletions(stage: &Stage, scale: &Scale) -> anyhow::Result<()> {
    /// Longer than the worker waits between two collections.
    const QUIET: Duration = Duration::from_secs(2);
    loop {
        let before = stage.scratch.free()?;
        thread::sleep(QUIET);
        if stage.scratch.free()? < before + scale.large / 8 {
            return Ok(());
        }
    }
}

/// Removes the files of a directory.
fn remove_files(directory: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
