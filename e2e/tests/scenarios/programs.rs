//! Real programs write through the mount: the scripts in `e2e/programs`, by `make programs`.

use crate::{store::Store, world::World};
use std::{fs, path::Path, process::Command};
use walkdir::WalkDir;

/// Runs a script in both modes on both stores, and in scratch. Afterwards the store must have every file that the mount shows.
fn run(interpreter: &[&str], script: &str) {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for store in Store::with_scratch() {
        let local = store.mount();
        let (mount, disk) = (store.world.mount_point(), tempfile::tempdir().unwrap());
        let status = Command::new(interpreter[0])
            .args(&interpreter[1..])
            .arg(sources.join("e2e/programs").join(script))
            .env("SOURCES", &sources)
            .env("DISK", disk.path())
            .current_dir(&mount)
            .status();
        assert!(status.unwrap().success(), "{script} has failed");
        let entries = WalkDir::new(&mount).into_iter().map(Result::unwrap);
        let files = entries.filter(|entry| entry.file_type().is_file());
        let files: Vec<_> = files
            .map(|file| (fs::read(file.path()).unwrap(), file.into_path()))
            .collect();
        assert!(local.stop().unwrap().success() && !files.is_empty());
        let _again = store.is_scratch().then(|| store.mount());
        for (bytes, path) in files {
            store.assert_has(path.strip_prefix(&mount).unwrap().to_str().unwrap(), bytes);
        }
    }
}

#[test]
#[ignore = "needs git"]
fn git_clones_merges_and_checks_a_repository() {
    run(&["sh", "-eu"], "git.sh");
}

#[test]
#[ignore = "needs GNU tar"]
fn tar_finds_what_it_has_unpacked() {
    run(&["sh", "-eu"], "tar.sh");
}

#[test]
#[ignore = "needs Python with venv"]
fn pip_installs_and_uninstalls() {
    run(&["sh", "-eu"], "pip.sh");
}

#[test]
#[ignore = "needs Python with SQLite"]
fn sqlite_is_intact_after_its_writers_are_killed() {
    run(&["python3"], "sqlite.py");
}

#[test]
#[ignore = "needs e2e/programs/requirements.txt"]
fn pandas_and_duckdb_write_tables() {
    run(&["python3"], "tables.py");
}

#[test]
#[ignore = "needs e2e/programs/requirements.txt"]
fn checkpoints_are_saved_and_renamed() {
    run(&["python3"], "checkpoints.py");
}

/// The wheel on PyPI is a CUDA build of several gigabytes, so it is that of conda-forge.
fn torch_python() -> String {
    std::env::var("TORCH_PYTHON").expect("make programs sets it")
}

#[test]
#[ignore = "needs PyTorch"]
fn pytorch_replaces_its_checkpoint() {
    run(&[&torch_python()], "training.py");
}

#[test]
#[ignore = "needs PyTorch and the libraries around it"]
fn a_read_only_mount_loads_what_training_libraries_have_written() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("programs/libraries.py");
    for mode in ["write=through", "write=back"] {
        let world = World::new();
        for (step, options) in [
            (
                "write",
                &["-o", mode, "-o", "links=copy", "-o", "live=logs/"][..],
            ),
            ("read", &[]),
        ] {
            let local = world.local("1GiB", options);
            let status = Command::new(torch_python())
                .arg(&script)
                .arg(step)
                .env("HF_HUB_OFFLINE", "1")
                // Wheels would load the C++ library of the system, which is too old for PyTorch.
                .env(
                    "LD_LIBRARY_PATH",
                    Path::new(&torch_python()).with_file_name("../lib"),
                )
                .current_dir(world.mount_point())
                .status();
            assert!(
                status.unwrap().success() && local.stop().unwrap().success(),
                "{mode} {step}"
            );
        }
        assert!(world.server.stats().put < 150, "fewer uploads than points");
    }
}
