use super::{
    SOON, await_size, await_status, cluster,
    inotify::{CHANGES, follow},
    kill_leader, tree,
};
use crate::world::{BUCKET, World, eventually};
use forebay_testkit::{
    process::Local,
    s3::{Effect, Fault, Op},
};
use std::{fs, io::ErrorKind};

const WRITER: [&str; 3] = ["events=feed", "write=through", "sync=never"];

fn local(world: &World, name: &str, options: &[&str]) -> anyhow::Result<Local> {
    let mount_point = world.dir.path().join(name);
    fs::create_dir(&mount_point)?;
    let command = world
        .with_store("local")
        .arg("--data-dir")
        .arg(mount_point.with_extension("data"));
    let command = command.args(options.iter().flat_map(|option| ["--option", option]));
    let local = Local::start(command, &mount_point, [format!("s3://{BUCKET}")])?;
    await_status(&mount_point, "state", "healthy", SOON);
    Ok(local)
}

#[test]
fn two_clusters_see_each_others_writes_also_after_a_leader_dies_before_its_batch() {
    let world = World::new();
    let [east, west] = ["east", "west"].map(|name| cluster(&world, name, &WRITER));
    let (here, there) = (east.mount_points(), west.mount_points());
    follow(here[0], &there, &CHANGES);
    follow(there[0], &here, &["echo answer >z/answer"]);
    assert_eq!(fs::read(here[1].join("z/answer")).unwrap(), b"answer\n");

    let refused = world.server.inject(
        Fault::new(Effect::AccessDenied)
            .on(Op::Put)
            .below("_forebay/"),
    );
    fs::write(here[0].join("z/unannounced"), "x").unwrap();
    assert!(refused.wait_for_hits(1, SOON));
    kill_leader(&east);
    refused.lift();
    await_size(&there[0].join("z/unannounced"), Some(1));
}

#[test]
fn a_reader_only_gets_and_follows_a_large_rename_and_a_writer_that_stops() {
    let world = World::new();
    for number in 0..1_100 {
        world.put_bytes(&format!("large/{number}"), b"x");
    }
    let reader = local(&world, "reader", &["events=feed", "sync=never"]).unwrap();
    let before = world.server.stats();
    eventually("it polls", SOON, || {
        world.server.stats().get >= before.get + 2
    });
    let spent = world.server.stats() - before;
    assert_eq!((before.put, spent.requests()), (0, spent.get));

    let writer = local(&world, "writer", &["events=feed", "write=back"]).unwrap();
    follow(
        &writer.mount_point,
        &[&reader.mount_point],
        &["echo 1 >first"],
    );
    fs::rename(
        writer.mount_point.join("large"),
        writer.mount_point.join("moved"),
    )
    .unwrap();
    // Thousands of requests, whose time must not count against the feed.
    eventually("the store has renamed it", 6 * SOON, || {
        world.stored("large/999").is_none()
    });
    follow(&writer.mount_point, &[&reader.mount_point], &[]);
    fs::write(writer.mount_point.join("last"), "x").unwrap();
    assert!(writer.stop().unwrap().success());
    await_size(&reader.mount_point.join("last"), Some(1));
}

#[test]
fn the_feed_is_hidden_and_its_names_cannot_be_created() {
    for (prefix, hidden, names) in [
        ("_forebay/changes", "_forebay", 1),
        ("data/log", "data/log", 2),
    ] {
        let world = World::new();
        world.put_bytes("file", b"x");
        let writer = local(
            &world,
            "writer",
            &[&format!("events=feed:{prefix}"), "write=through"],
        )
        .unwrap();
        assert!(
            world
                .stored(&format!("{prefix}/0000000000000001.changes.json"))
                .is_some()
        );
        let at = |path| writer.mount_point.join(path);
        assert!(!at(hidden).exists());
        for refused in [
            fs::create_dir(at(hidden)),
            fs::rename(at("file"), at(hidden)),
            fs::write(at(hidden), "x"),
        ] {
            assert_eq!(refused.unwrap_err().kind(), ErrorKind::PermissionDenied);
        }
        assert!(fs::rename(at("data"), at("elsewhere")).is_err());
        assert_eq!(tree(&writer.mount_point).len(), names);
    }
}

#[test]
fn a_store_that_ignores_conditions_is_refused() {
    let world = World::new();
    let _ignored = world.server.inject(Fault::new(Effect::IgnoredConditions));
    let said = local(&world, "writer", &WRITER).unwrap_err().to_string();
    assert!(
        said.contains("events=feed needs conditional uploads"),
        "{said}"
    );
}
