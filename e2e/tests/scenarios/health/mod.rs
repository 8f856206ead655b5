//! Each problem is caused for real. It shows in the console, `report`, `doctor`, conditions and the metric of alerts, and ends with
//! its repair.

mod bed;
mod figures;

use crate::world::eventually;
use bed::Bed;
use forebay_proto::v1::{BackupDue, ChangedRequest, Limits};
use forebay_testkit::{
    http::get,
    process::Local,
    s3::{Effect, Fault, Op},
};
use serde_json::Value;
use std::{
    fs,
    io::Write as _,
    net::TcpListener,
    thread,
    time::{Duration, UNIX_EPOCH},
};

type Repair = Box<dyn FnOnce(&mut Bed)>;

fn check(reason: &str, args: &str, cause: fn(&mut Bed) -> Repair) {
    let mut bed = Bed::start(args);
    bed.await_at("report", "health      ok", true);
    let repair = cause(&mut bed);
    bed.await_everywhere(reason, true);
    repair(&mut bed);
    bed.await_everywhere(reason, false);
    bed.await_at("report", "health      ok", true);
}

macro_rules! problems {
    ($($name:ident: $reason:literal, $args:literal, $cause:expr;)*) => {
        $(#[test]
        fn $name() {
            check($reason, $args, $cause);
        })*
    };
}

problems! {
    a_directory_is_moved_away: "StoreNotFound", "DIR", move_the_store;
    a_key_is_revoked: "AccessDenied", "s3://data", |bed| fail_reads(bed, Effect::AccessDenied);
    a_store_is_down: "StoreUnreachable", "s3://data", |bed| fail_reads(bed, Effect::InternalError);
    a_follower_is_killed: "MastersDown", "--masters=3 DIR", kill_a_follower;
    the_only_worker_is_killed: "NoWorkers", "DIR", kill_a_worker;
    a_worker_is_killed_and_then_the_leader: "WorkersDown", "--masters=3 --workers=2 DIR", kill_a_worker_and_the_leader;
    a_worker_gets_an_empty_disk: "WorkersDown", "--workers=2 DIR", replace_a_disk;
    the_holder_of_a_scratch_file_is_killed: "FilesLost", "scratch:", lose_a_scratch_file;
    a_tier_is_full_of_tiny_files: "FilesLimited", "--tier-size=32MiB DIR", load_tiny_files;
    uploads_are_denied: "UploadsFailing", "-o write=back s3://data", deny_uploads;
    two_writers_meet: "ConflictCopies", "-o write=through s3://data", make_a_conflict;
    a_frozen_file_is_replaced: "FreezeBroken", "DIR", break_a_freeze;
    a_tier_is_too_small: "TierFailed", "--tier-size=32MiB DIR", shrink_a_tier;
    the_disk_of_a_master_fills: "MasterDiskFilling", "DIR", fill_the_disk_of_the_master;
    the_only_master_loses_its_disk: "MetadataLost", "DIR", lose_the_metadata;
    a_uri_is_mistyped: "NoObjects", "s3://data/typo", mount_nothing;
    a_tenant_has_too_many_files: "LimitReached", "/team/data=DIR", exceed_a_limit;
    a_large_rename_is_denied: "RenameFailing", "-o write=through s3://data", deny_a_rename;
    a_move_is_denied: "MoveFailing", "-o write=through -o secondary=file://DIR -o move_to=secondary s3://data", deny_a_move;
    a_queue_is_down: "EventsFailing", "s3://data", follow_a_dead_queue;
    a_change_has_no_event: "EventsMissed", "s3://data", change_without_an_event;
    an_upload_takes_an_hour: "UploadsLate", "--workers=2 -o write=back -o request_timeout=10m s3://data", hold_an_upload;
    no_backup_is_made: "BackupLate", "DIR", miss_a_backup;
    a_cached_bit_flips: "CorruptPages", "DIR", flip_a_bit;
    a_read_hangs: "CallsHanging", "-o request_timeout=10m s3://data", hold_a_read;
}

fn move_the_store(bed: &mut Bed) -> Repair {
    let [store, elsewhere] = ["store", "elsewhere"].map(|name| bed.world.dir.path().join(name));
    fs::write(store.join("file"), "content").unwrap();
    fs::metadata(bed.at("file")).unwrap();
    fs::rename(&store, &elsewhere).unwrap();
    fs::read(bed.at("file")).unwrap_err();
    Box::new(move |_| fs::rename(elsewhere, store).unwrap())
}

fn fail_reads(bed: &mut Bed, effect: Effect) -> Repair {
    bed.world.put("file", 1, 32 << 20);
    fs::metadata(bed.at("file")).unwrap();
    let fault = bed.world.server.inject(Fault::new(effect));
    fs::read(bed.at("file")).unwrap_err();
    Box::new(move |_| fault.lift())
}

fn kill_a_follower(bed: &mut Bed) -> Repair {
    let follower = bed.kill("master", |it| it.leader == Some(false));
    Box::new(move |bed| bed.restart(&follower))
}

fn kill_a_worker(bed: &mut Bed) -> Repair {
    let worker = bed.kill("worker", |_| true);
    Box::new(move |bed| bed.restart(&worker))
}

fn kill_a_worker_and_the_leader(bed: &mut Bed) -> Repair {
    let repair = kill_a_worker(bed);
    bed.await_at("report", "WorkersDown", true);
    let leader = bed.kill("master", |it| it.leader == Some(true));
    bed.await_at("report", "MastersDown", true);
    bed.restart(&leader);
    repair
}

fn replace_a_disk(bed: &mut Bed) -> Repair {
    let worker = bed.kill("worker", |_| true);
    fs::remove_dir_all(bed.dir("worker-0")).unwrap();
    Box::new(move |bed| bed.restart(&worker))
}

fn lose_a_scratch_file(bed: &mut Bed) -> Repair {
    fs::write(bed.at("file"), "content").unwrap();
    kill_a_worker(bed)
}

fn load_tiny_files(bed: &mut Bed) -> Repair {
    for n in 0..9_000 {
        fs::write(bed.world.dir.path().join(format!("store/{n}")), "x").unwrap();
    }
    bed.command("fs").args(["load", "/"]).run().unwrap();
    Box::new(|bed| {
        assert_eq!(bed.console("workers")["rows"][0]["state"], "full");
        bed.command("fs").args(["free", "/"]).output().unwrap();
    })
}

fn deny_uploads(bed: &mut Bed) -> Repair {
    let fault = bed
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    fs::write(bed.at("file"), "content").unwrap();
    Box::new(move |_| fault.lift())
}

fn make_a_conflict(bed: &mut Bed) -> Repair {
    let mut file = fs::File::create(bed.at("file")).unwrap();
    file.write_all(b"ours").unwrap();
    bed.world.put_bytes("file", b"theirs");
    file.sync_all().unwrap_err();
    Box::new(|bed| {
        for entry in fs::read_dir(bed.at("")).unwrap() {
            fs::remove_file(entry.unwrap().path()).unwrap();
        }
    })
}

fn break_a_freeze(bed: &mut Bed) -> Repair {
    let store = bed.world.dir.path().join("other");
    let file = store.join("file");
    fs::create_dir(&store).unwrap();
    fs::write(&file, vec![1; 32 << 20]).unwrap();
    let freeze = move |bed: &Bed, option: &str| {
        let mount = bed.command("fs").args(["mount", "-o", option, "/frozen"]);
        mount.arg(&store).output().unwrap();
    };
    freeze(bed, "frozen=first");
    fs::write(file, "changed").unwrap();
    fs::read(bed.at("frozen/file")).unwrap_err();
    Box::new(move |bed| freeze(bed, "frozen=second"))
}

fn shrink_a_tier(bed: &mut Bed) -> Repair {
    let (worker, tier) = (bed.kill("worker", |_| true), bed.dir("worker-0/cache"));
    let pid = bed.restart_as(&worker, |it| it.with_disk(&tier, 64));
    eventually("it has its disk", Duration::from_mins(1), || {
        get(&worker.http, "/readyz").is_some()
    });
    let junk = format!("/proc/{pid}/root{}/junk", tier.display());
    fs::write(&junk, vec![0; 64 << 20]).unwrap_err();
    Box::new(|_| fs::remove_file(junk).unwrap())
}

fn fill_the_disk_of_the_master(bed: &mut Bed) -> Repair {
    let (master, dir) = (bed.kill("master", |_| true), bed.dir("master-0"));
    let pid = bed.restart_as(&master, |it| it.with_disk(&dir, 512));
    bed.await_at("report", "health      ok", true);
    let junk = format!("/proc/{pid}/root{}/junk", dir.display());
    fs::write(&junk, vec![0; 380 << 20]).unwrap();
    Box::new(|_| fs::remove_file(junk).unwrap())
}

fn lose_the_metadata(bed: &mut Bed) -> Repair {
    let report: Value = bed
        .command("report")
        .arg("--json")
        .output()
        .unwrap()
        .parse()
        .unwrap();
    let master = bed.kill("master", |_| true);
    fs::remove_dir_all(bed.dir("master-0")).unwrap();
    let recover = bed
        .command("recover")
        .arg(report["cluster"].as_str().unwrap());
    recover
        .arg("--config")
        .arg(&master.config)
        .output()
        .unwrap();
    bed.restart(&master);
    Box::new(|bed| drop(bed.command("release-lost").output().unwrap()))
}

fn mount_nothing(bed: &mut Bed) -> Repair {
    bed.set_limits(Limits::default());
    Box::new(|bed| bed.world.put_bytes("typo/file", b"content"))
}

fn exceed_a_limit(bed: &mut Bed) -> Repair {
    fs::write(bed.world.dir.path().join("store/file"), "content").unwrap();
    fs::metadata(bed.at("team/data/file")).unwrap();
    bed.set_limits(Limits {
        files: Some(1),
        ..Limits::default()
    });
    Box::new(|bed| {
        let shown = &bed.console("overview")["limits"][0];
        assert_eq!([&shown["namespace"], &shown["name"]], ["team", "files"]);
        bed.set_limits(Limits::default());
    })
}

fn deny_a_rename(bed: &mut Bed) -> Repair {
    for n in 0..1_200 {
        bed.world.put_bytes(&format!("old/{n}"), b"x");
    }
    let fault = bed.world.server.inject(
        Fault::new(Effect::AccessDenied)
            .on(Op::Put)
            .below("new/999"),
    );
    fs::rename(bed.at("old"), bed.at("new")).unwrap();
    Box::new(move |_| fault.lift())
}

fn deny_a_move(bed: &mut Bed) -> Repair {
    let fault = bed
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get).below("file"));
    bed.world.put_bytes("file", b"content");
    bed.command("fs").args(["move", "/"]).run().unwrap();
    Box::new(move |bed| {
        fault.lift();
        bed.command("fs").args(["move", "/"]).output().unwrap();
    })
}

fn follow_a_dead_queue(bed: &mut Bed) -> Repair {
    let queue = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let options = [
        format!("endpoint={}", bed.world.server.endpoint),
        format!("events=sqs:http://{queue}/1/queue"),
    ];
    let mount = bed.command("fs").args(["mount", "/followed", "s3://data"]);
    mount
        .args(options.map(|it| format!("--option={it}")))
        .output()
        .unwrap();
    Box::new(|bed| {
        drop(
            bed.command("fs")
                .args(["unmount", "/followed"])
                .output()
                .unwrap(),
        );
    })
}

fn change_without_an_event(bed: &mut Bed) -> Repair {
    let endpoint = format!("--option=endpoint={}", bed.world.server.endpoint);
    let mount = move |bed: &Bed, options: &[&str]| {
        let mount = bed.command("fs").args(["mount", "/hooked", "s3://data"]);
        mount.arg(&endpoint).args(options).output().unwrap();
    };
    mount(bed, &["--option=events=webhook"]);
    let nothing = ChangedRequest {
        mount: "/hooked".to_owned(),
        body: r#"{"changes": []}"#.into(),
    };
    eventually("the webhook is followed", Duration::from_mins(1), || {
        let posted = bed.call(async |master| master.admin().changed(nothing.clone()).await);
        let report = bed.command("report").arg("--json").output().unwrap();
        posted.is_ok() && report.contains(r#""healthy""#)
    });
    let list = || {
        bed.command("fs")
            .args(["sync", "/hooked"])
            .output()
            .unwrap()
    };
    list();
    bed.world.put_bytes("file", b"content");
    list();
    Box::new(move |bed| mount(bed, &[]))
}

fn hold_an_upload(bed: &mut Bed) -> Repair {
    let fault = bed
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put));
    let config = fs::read_to_string(&bed.cluster.role("fuse").next().unwrap().config);
    let config: toml::Table = config.unwrap().parse().unwrap();
    let at = bed.dir("earlier");
    fs::create_dir(&at).unwrap();
    let an_hour_ago = bed
        .command("fuse")
        .arg("--config=/dev/null")
        .env("FOREBAY_MOUNT_POINT", at.to_str().unwrap())
        .env(
            "FOREBAY_WORKER_SOCKET",
            config["worker_socket"].as_str().unwrap(),
        )
        .env("FOREBAY_WRITABLE", "true")
        .with_clock("-1h");
    let host = Local::configured(an_hour_ago.unwrap(), &at).unwrap();
    fs::write(at.join("file"), "content").unwrap();
    Box::new(move |_| {
        fault.lift();
        drop(host);
    })
}

/// Plays the operator.
fn miss_a_backup(bed: &mut Bed) -> Repair {
    let set_due = |bed: &Bed, in_minutes: i64| {
        let now_s = UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
        let at_s = now_s + 60 * in_minutes;
        bed.call(async |master| {
            master
                .admin()
                .set_backup_due(BackupDue { at_s })
                .await
                .unwrap()
        });
    };
    set_due(bed, -25);
    bed.await_everywhere("BackupLate", false);
    set_due(bed, -35);
    Box::new(move |bed| set_due(bed, 60))
}

fn flip_a_bit(bed: &mut Bed) -> Repair {
    let size = 3 << 20;
    fs::write(bed.world.dir.path().join("store/file"), vec![0; size]).unwrap();
    bed.command("fs").args(["load", "/"]).output().unwrap();
    let worker = bed.kill("worker", |_| true);
    let cache = walkdir::WalkDir::new(bed.dir("worker-0/cache")).into_iter();
    let has_size = |it: &walkdir::DirEntry| it.metadata().unwrap().len() == size as u64;
    let cached = cache.flatten().find(has_size).unwrap();
    let file = fs::File::options().write(true).open(cached.path());
    file.unwrap().write_all(&[1]).unwrap();
    bed.restart_as(&worker, |it| it.env("FOREBAY_SCRUB__INTERVAL_SECONDS", "1"));
    Box::new(|bed| {
        let master = bed.kill("master", |_| true);
        bed.restart_as(&master, |it| it.with_clock("+1h").unwrap());
        // It has the worker's figures again.
        bed.await_at("report", "1 corrupt pages", true);
    })
}

fn hold_a_read(bed: &mut Bed) -> Repair {
    bed.world.put("file", 1, 32 << 20);
    let fault = bed
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Get));
    let path = bed.at("file");
    let reader = thread::spawn(|| fs::read(path).map(drop));
    Box::new(move |bed| {
        bed.await_at("report", "read of /file", true);
        fault.lift();
        reader.join().unwrap().unwrap();
    })
}

#[test]
fn the_console_answers_without_a_quorum_and_recovers() {
    let bed = Bed::start("--masters=3 DIR");
    let killed =
        [true, false].map(|is_leader| bed.kill("master", |it| it.leader == Some(is_leader)));
    bed.await_at("console", "NoLeader", true);
    bed.await_at("doctor", "NoLeader", true);
    for master in &killed {
        bed.restart(master);
    }
    bed.await_at("console", r#""total":0"#, true);
}

#[test]
fn a_store_that_is_down_from_the_start_is_a_problem() {
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let bed = Bed::start(&format!(
        "--masters=3 -o endpoint=http://{port} -o anonymous=true s3://data"
    ));
    bed.await_everywhere("StoreUnreachable", true);
}
