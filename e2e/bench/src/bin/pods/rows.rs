//! What is measured. In every round, Forebay and its baseline take turns.

use crate::{
    stage::{Input, READ_ONLY, Stage, Volume, WRITABLE},
    table::{Table, Unit},
    workload::{NATIVE, file_name},
};
use clap::ValueEnum;

const MOUNTS: [(&str, &str); 2] = [("writable", WRITABLE), ("read-only", READ_ONLY)];

/// In the order of a run. Small files are removed last: ext4 without a journal avoids recently
/// freed inodes, which makes creating files several times slower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    /// Apply a pod, and a Dataset for it, and wait until it runs
    Start,
    /// Call stat on known files
    Stat,
    /// Read cached files of 110 KB
    Small,
    /// Create, write and close files of 4 KiB
    Create,
    /// Write a file of 512 MiB
    Large,
    /// Change a cached file of 256 MiB in place
    Edit,
    /// Read 200,000 cached files, against 20,000
    Many,
    /// Remove the files of the row create, which it includes
    Remove,
}

/// The rows of a run, and their sizes.
pub(crate) struct Plan {
    pub(crate) rows: Vec<Row>,
    pub(crate) rounds: usize,
    small: Input,
    many: Input,
    created_files: u64,
    large_mebibytes: u64,
    edited_mebibytes: u64,
    edits: [u64; 2],
}

impl Plan {
    pub(crate) fn new(quick: bool) -> Plan {
        let size = |full, reduced| if quick { reduced } else { full };
        Plan {
            rows: Row::value_variants().to_vec(),
            rounds: size(3, 1) as usize,
            small: Input {
                dir: "small",
                files: size(1000, 100),
                size: 110_000,
            },
            many: Input {
                dir: "many",
                files: size(200_000, 1100),
                size: 4096,
            },
            created_files: size(3000, 150),
            large_mebibytes: size(512, 32),
            edited_mebibytes: size(256, 16),
            edits: [100, size(20_000, 1000)],
        }
    }

    fn has_any(&self, rows: &[Row]) -> bool {
        rows.iter().any(|row| self.rows.contains(row))
    }

    /// The trees that the rows read.
    pub(crate) fn inputs(&self) -> Vec<Input> {
        let small = self.has_any(&[Row::Stat, Row::Small]);
        let many = self.has_any(&[Row::Many]);
        let inputs = [small.then_some(self.small), many.then_some(self.many)];
        inputs.into_iter().flatten().collect()
    }

    pub(crate) fn measure(&self, stage: &Stage, table: &mut Table) -> anyhow::Result<()> {
        for Input { dir, files, .. } in self.inputs() {
            stage.log(&format!("loading {files} files"));
            for (_, root) in MOUNTS {
                stage.run(&format!("load {root}/{dir} {files}"))?;
            }
        }
        for &row in Row::value_variants() {
            if !(self.has_any(&[row]) || row == Row::Create && self.has_any(&[Row::Remove])) {
                continue;
            }
            for number in 0..self.rounds {
                stage.log(&format!("{row:?}, round {}", number + 1));
                let mut round = Round {
                    plan: self,
                    stage,
                    table,
                    number,
                };
                match row {
                    Row::Start => round.start(),
                    Row::Stat => round.stat(),
                    Row::Small => round.small(),
                    Row::Create => round.create(),
                    Row::Large => round.large(),
                    Row::Edit => round.edit(),
                    Row::Many => round.many(),
                    Row::Remove => round.remove(),
                }?;
            }
        }
        stage.log("done");
        Ok(())
    }
}

/// One round of one row.
struct Round<'a> {
    plan: &'a Plan,
    stage: &'a Stage,
    table: &'a mut Table,
    number: usize,
}

impl Round<'_> {
    /// The variants of a row. Each round starts with another one.
    fn in_turns<T: Clone>(&self, variants: &[T]) -> Vec<T> {
        let mut variants = variants.to_vec();
        let first = self.number % variants.len();
        variants.rotate_left(first);
        variants
    }

    fn read(&self, root: &str, input: Input) -> anyhow::Result<f64> {
        let Input { dir, files, size } = input;
        self.stage.run(&format!("read {root}/{dir} {files} {size}"))
    }

    /// Returns the seconds in the mount and in the `emptyDir`, once the store has the files.
    fn create_files(&self, dir: &str, files: u64) -> anyhow::Result<(f64, f64)> {
        let create = |root| self.stage.run(&format!("create {root}/{dir} {files}"));
        let (native, mount) = (create(NATIVE)?, create(WRITABLE)?);
        self.stage
            .persisted(&format!("{dir}/{}", file_name(files - 1)))?;
        Ok((mount, native))
    }

    /// Returns the seconds in the mount and in the `emptyDir`, once the store has followed.
    fn remove_files(&self, dir: &str) -> anyhow::Result<(f64, f64)> {
        let remove = |root| self.stage.run(&format!("remove {root}/{dir}"));
        let (native, mount) = (remove(NATIVE)?, remove(WRITABLE)?);
        self.stage.removed(dir)?;
        Ok((mount, native))
    }

    /// Adds a row for each phase of a workload.
    fn add_phases(&mut self, row: &str, phases: &[&str], mount: &[f64], native: &[f64]) {
        for ((phase, mount), native) in phases.iter().zip(mount).zip(native) {
            let name = format!("  {row}: {phase}");
            self.table.add(&name, Unit::Milliseconds, *mount, *native);
        }
    }

    fn start(&mut self) -> anyhow::Result<()> {
        let stage = self.stage;
        let number = self.number;
        let native = stage.start_pod(&format!("native-{number}"), Volume::EmptyDir)?;
        for (name, volume) in [
            ("a new Dataset", Volume::NewDataset),
            ("a ready one", Volume::ReadyDataset),
        ] {
            let seconds =
                stage.start_pod(&format!("{volume:?}-{number}").to_lowercase(), volume)?;
            let row = format!("from kubectl apply to a running pod, {name}");
            self.table.add(&row, Unit::Milliseconds, seconds, native);
        }
        Ok(())
    }

    fn stat(&mut self) -> anyhow::Result<()> {
        let Input { dir, files, .. } = self.plan.small;
        let stat = |root| self.stage.run(&format!("stat {root}/{dir} {files}"));
        let native = stat(NATIVE)?;
        for (mount, root) in self.in_turns(&MOUNTS) {
            let name = format!("stat again, {mount}");
            self.table
                .add(&name, Unit::Files(files), stat(root)?, native);
        }
        Ok(())
    }

    fn small(&mut self) -> anyhow::Result<()> {
        let input = self.plan.small;
        let native = self.read(NATIVE, input)?;
        for (mount, root) in self.in_turns(&MOUNTS) {
            let (name, seconds) = (format!("warm 110 KB, {mount}"), self.read(root, input)?);
            self.table
                .add(&name, Unit::Files(input.files), seconds, native);
        }
        Ok(())
    }

    fn create(&mut self) -> anyhow::Result<()> {
        let files = self.plan.created_files;
        let (mount, native) = self.create_files(&format!("created-{}", self.number), files)?;
        let name = format!("create, write 4 KiB, close; {files} files");
        self.table.add(&name, Unit::Files(files), mount, native);
        Ok(())
    }

    fn remove(&mut self) -> anyhow::Result<()> {
        let files = self.plan.created_files;
        let (mount, native) = self.remove_files(&format!("created-{}", self.number))?;
        let name = format!("rm -r of {files} files");
        self.table.add(&name, Unit::Files(files), mount, native);
        Ok(())
    }

    fn large(&mut self) -> anyhow::Result<()> {
        let (stage, size) = (self.stage, self.plan.large_mebibytes);
        let dir = format!("written-{}", self.number);
        let write = |root| stage.phases(&format!("write {root}/{dir}/large {size}"));
        let (native, mount) = (write(NATIVE)?, write(WRITABLE)?);
        stage.persisted(&format!("{dir}/large"))?;
        self.remove_files(&dir)?;
        let (row, unit) = (format!("write {size} MiB"), Unit::Mebibytes(size));
        self.table
            .add(&row, unit, mount.iter().sum(), native.iter().sum());
        self.add_phases("large", &["open", "writes", "close"], &mount, &native);
        Ok(())
    }

    fn edit(&mut self) -> anyhow::Result<()> {
        let (stage, size, file) = (self.stage, self.plan.edited_mebibytes, "edited/file");
        if self.number == 0 {
            for root in [NATIVE, WRITABLE] {
                stage.run(&format!("write {root}/{file} {size}"))?;
            }
            stage.persisted(file)?;
        }
        for writes in self.in_turns(&self.plan.edits) {
            let seed = writes + self.number as u64;
            let edit = |root| stage.phases(&format!("edit {root}/{file} {writes} {seed}"));
            let (native, mount) = (edit(NATIVE)?, edit(WRITABLE)?);
            stage.persisted(file)?;
            let row = format!("change {size} MiB in place, {writes} writes");
            let unit = Unit::Milliseconds;
            self.table
                .add(&row, unit, mount.iter().sum(), native.iter().sum());
            let phases = ["open", "first write", "other writes", "close"];
            self.add_phases(&format!("{writes} writes"), &phases, &mount, &native);
        }
        Ok(())
    }

    fn many(&mut self) -> anyhow::Result<()> {
        let all = self.plan.many;
        let tenth = Input {
            files: all.files / 10,
            ..all
        };
        // Seconds per file.
        let read = |round: &Self, root| -> anyhow::Result<[f64; 2]> {
            let per_file = |input: Input| anyhow::Ok(round.read(root, input)? / input.files as f64);
            Ok([per_file(tenth)?, per_file(all)?])
        };
        let (native, unit) = (read(self, NATIVE)?, Unit::Files(1));
        let growth = format!("{} files against {}", all.files, tenth.files);
        for (mount, root) in self.in_turns(&MOUNTS) {
            let seconds = read(self, root)?;
            for (index, input) in [tenth, all].into_iter().enumerate() {
                let name = format!("warm 4 KiB, {} files, {mount}", input.files);
                self.table.add(&name, unit, seconds[index], native[index]);
            }
            self.table.add(
                &format!("  {mount}: {growth}"),
                unit,
                seconds[1],
                seconds[0],
            );
        }
        self.table
            .add(&format!("  emptyDir: {growth}"), unit, native[1], native[0]);
        Ok(())
    }
}
