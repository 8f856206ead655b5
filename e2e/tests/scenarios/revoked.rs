//! The store stops accepting the key of a mount whose files are cached.

use crate::world::{World, eventually};
use forebay_testkit::{
    playground::Playground,
    s3::{Effect, Fault, Op},
};
use std::{
    fs,
    io::ErrorKind,
    time::{Duration, Instant},
};

#[test]
fn a_denial_ends_the_reading_of_cached_files_and_an_expiry_does_not() {
    let [expired, denied] = [(); 2].map(|()| World::new());
    let refusals = [
        (&expired, Effect::ExpiredToken),
        (&denied, Effect::AccessDenied),
    ];
    let [(_first, expiry), (_second, denial)] = refusals.map(|(world, effect)| {
        world.put_bytes("private", b"secret");
        world.put_bytes("public", b"open");
        let local = world.local("1GiB", &[]);
        for name in ["private", "public"] {
            fs::read(world.at(name)).unwrap();
        }
        let refusal = Fault::new(effect).on(Op::Get).below("private");
        (local, world.server.inject(refusal))
    });
    eventually("the open is refused", Duration::from_mins(2), || {
        assert_eq!(fs::read(expired.at("private")).unwrap(), b"secret");
        let read = fs::read(denied.at("private"));
        read.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    });
    assert_eq!(fs::read(expired.at("private")).unwrap(), b"secret");
    assert_ne!(expiry.hits(), 0);
    assert_eq!(denial.hits(), 1);
    assert_eq!(fs::read(denied.at("public")).unwrap(), b"open");
    assert!(fs::read(denied.at("private")).is_err());
    denial.lift();
    assert_eq!(fs::read(denied.at("private")).unwrap(), b"secret");
}

#[test]
fn the_store_is_not_asked_whether_a_file_may_be_read_that_it_does_not_have_yet() {
    let world = World::new();
    let command = world
        .with_store("playground")
        .arg(world.dir.path().join("cluster"));
    let args = [
        "--workers=2",
        "--mounts=2",
        "--option=write=back",
        "s3://data",
    ];
    let cluster = Playground::start(command.args(args)).unwrap();
    let _uploads = world
        .server
        .inject(Fault::new(Effect::InternalError).on(Op::Put));
    // MinIO denies a key that is no path.
    let _reads = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get));
    let [here, there] = [0, 1].map(|n| cluster.mount_points()[n].join("held"));
    fs::write(here, "content").unwrap();
    // A mount is probed once a minute.
    let written = Instant::now();
    eventually("a probe was due", Duration::from_mins(2), || {
        assert_eq!(fs::read(&there).unwrap(), b"content");
        written.elapsed() > Duration::from_secs(65)
    });
}
