//! The old store can be switched off as soon as `forebay fs mount` has removed it.

use super::{
    Cluster, PATIENCE, THROUGH,
    policy::{DELETE, MIGRATE},
};
use crate::world::BUCKET;
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
    sync::mpsc,
    thread,
    time::Duration,
};

/// More than one part of an upload.
const LARGE: usize = 40 << 20;
/// Longer than masters and workers need to release an idle store.
const IDLE_RELEASE: Duration = Duration::from_secs(10);

fn migrated() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.old.put("moved", "old");
    cluster.mount_both(&[THROUGH, MIGRATE, DELETE]);
    cluster.fs("move /m");
    write(&cluster.at("m/before")).unwrap();
    cluster
}

fn removal(cluster: &Cluster) -> String {
    let options = cluster.new.options("--option=").join(" ");
    format!("mount /m s3://{BUCKET} --option={THROUGH} {options}")
}

fn write(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(b"new")?;
    file.sync_all()
}

#[test]
fn no_request_reaches_a_removed_store_and_an_open_file_does_not_keep_it() {
    let cluster = migrated();
    let puts = cluster
        .new
        .server
        .inject(Fault::new(Effect::Delay(Duration::ZERO)).on(Op::Put));
    let mut open = File::create(cluster.at("m/open")).unwrap();
    open.write_all(&vec![7; LARGE]).unwrap();
    assert!(puts.wait_for_hits(2, PATIENCE), "parts are streamed");

    cluster.fs(&removal(&cluster));
    let off = cluster.old.server.inject(Fault::new(Effect::AccessDenied));
    write(&cluster.at("m/after")).unwrap();
    open.sync_all().unwrap();
    cluster.shows("m/moved", "old");
    assert_eq!(cluster.new.get("open").unwrap().len(), LARGE);
    assert!(!off.wait_for_hits(1, Duration::ZERO));
}

#[test]
fn the_removal_waits_for_an_upload_that_began_with_both_stores() {
    let cluster = migrated();
    let slow = cluster
        .new
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).below("slow"));
    let (path, command) = (cluster.at("m/slow"), cluster.command(&removal(&cluster)));
    let (done, removed) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| write(&path).unwrap());
        assert!(slow.wait_for_hits(1, PATIENCE));
        scope.spawn(move || done.send(command.output()).unwrap());
        let early = removed.recv_timeout(IDLE_RELEASE);
        slow.lift();
        assert!(early.is_err(), "{early:?}");
    });
    removed.recv().unwrap().unwrap();
    assert_eq!(cluster.new.get("slow").unwrap(), b"new");
}
