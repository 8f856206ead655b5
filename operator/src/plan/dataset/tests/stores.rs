//! Mounts with `events`, `secondary` and `move`.

use super::*;
use forebay_proto::v1::{
    EventStatus, FreezeStatus, MoveStatus, event_status::State, freeze_status,
};
use forebay_types::Side;

/// The Dataset in good order, after an edit has set these fields of its mount.
fn edited(fields: &Value) -> Case {
    let mut mount = json!({"uri": "s3://b", "auth": {"secretRef": {"name": "s"}}});
    mount
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    let token = |token: &str| Credentials::new([("token".to_owned(), token.to_owned())].into());
    let mut case = Case::default();
    case.dataset.spec = dataset(&json!([mount])).spec;
    for (name, data) in [
        ("other", credentials("o")),
        ("hook", token("0123456789abcdef\n")),
        ("short", token("x")),
    ] {
        case.secrets.insert(name.to_owned(), Secret::Present(data));
    }
    case.secrets.insert("absent".to_owned(), Secret::Absent);
    case
}

/// The only call of its plan.
fn wanted(case: &Case) -> Wanted {
    match &case.plan().calls[..] {
        [Call::Mount(wanted)] => wanted.clone(),
        calls => panic!("{calls:?}"),
    }
}

/// The case after the masters have applied the edit.
fn mounted(fields: &Value, usage: MountUsage) -> Case {
    let case = edited(fields);
    Case {
        table: Some([("/ns/d".to_owned(), wanted(&case).row())].into()),
        usage: [("/ns/d".to_owned(), usage)].into(),
        ..case
    }
}

fn secondary(secret: &str) -> Value {
    json!({"uri": "s3://old", "auth": {"secretRef": {"name": secret}}})
}

fn webhook(secret: &str) -> Value {
    json!({"webhook": {"secretRef": {"name": secret}}})
}

#[test]
fn fields_become_options() {
    let policy = json!({
        "to": "secondary", "olderThan": "1d", "include": ["a/**", "*.{x,y}"],
        "bandwidth": "1Ki", "deleteSourceAfter": "0s",
    });
    let public = json!({
        "uri": "s3://old/*", "options": {"pathStyle": true},
        "auth": {"anonymous": true}, "readOnly": true,
    });
    for (fields, expected) in [
        (
            json!({"events": {"sqs": {"queueUrl": "https://q/1/n/"}}}),
            "events=sqs:https://q/1/n",
        ),
        (
            json!({"events": {"pubsub": {"subscription": "projects/p/subscriptions/s"}}}),
            "events=pubsub:projects/p/subscriptions/s",
        ),
        (
            json!({"events": {"azureQueue": {"url": "https://q/n"}}}),
            "events=azure_queue:https://q/n",
        ),
        (
            json!({"events": {"feed": {}}}),
            "events=feed:_forebay/changes",
        ),
        (json!({"events": webhook("absent")}), "events=webhook"),
        (
            json!({"secondary": public}),
            "secondary=s3://old secondary.anonymous=true secondary.networks=public,private \
             secondary.path_style=true secondary.write=off",
        ),
        (
            json!({"secondary": {"uri": "hdfs://n/t"}, "move": policy}),
            "move_bandwidth=1024 move_delete_source_after=0s move_include=a/**;*.{x,y} \
             move_older_than=86400s move_to=secondary secondary=hdfs://n/t \
             secondary.networks=public,private",
        ),
    ] {
        let options = wanted(&edited(&fields)).options;
        let options = options.iter().filter(|(key, _)| *key != NETWORKS.key);
        let options: Vec<_> = options
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        assert_eq!(options.join(" "), expected);
    }
}

#[test]
fn a_tenant_reaches_only_public_secondary_stores() {
    let case = Case {
        cluster: Some(cluster("other", &["ns"])),
        ..edited(&json!({"secondary": secondary("other")}))
    };
    assert_eq!(wanted(&case).options["secondary.networks"], "public");
}

#[test]
fn each_store_gets_its_own_credentials_and_no_other_service_does() {
    let fields = json!({"secondary": secondary("other"), "events": webhook("hook")});
    let case = edited(&fields);
    assert_eq!(
        auth::secrets(&case.dataset).collect::<Vec<_>>(),
        ["s", "other", "hook"]
    );
    let spec = wanted(&case).spec();
    let sealed = spec.credentials.as_ref().unwrap();
    let opened = seal_key().open(&spec, sealed).unwrap();
    assert_eq!(
        Side::BOTH.map(|side| opened.of(side)),
        ["k", "o"].map(|key| Some(credentials(key)))
    );
    for (key, value) in [
        ("secondary", "s3://x"),
        ("secondary.endpoint", "https://x"),
        ("events", "sqs:https://x/q"),
    ] {
        let mut other = spec.clone();
        other.options.insert(key.to_owned(), value.to_owned());
        assert!(seal_key().open(&other, sealed).is_err(), "{key}");
    }
}

#[test]
fn a_store_without_credentials_is_not_mounted() {
    let account = json!({"uri": "s3://old", "auth": {"serviceAccountName": "a"}});
    for (fields, expected) in [
        (
            json!({"secondary": {"uri": "s3://old"}}),
            "/: secondary: each bucket requires auth",
        ),
        (
            json!({"secondary": secondary("absent")}),
            "/: secondary: Secret absent does not exist",
        ),
        (
            json!({"secondary": account}),
            "/: secondary: serviceAccountName requires the option roleArn",
        ),
        (
            json!({"secondary": secondary("hook")}),
            "/: secondary: Secret hook has no credentials",
        ),
        (
            json!({"secondary": secondary("s"), "auth": {"secretRef": {"name": "hook"}}}),
            "/: Secret hook has no credentials",
        ),
    ] {
        let plan = edited(&fields).plan();
        assert!(plan.calls.is_empty() && plan.findings[0].holds, "{plan:?}");
        assert!(plan.findings[2].message.starts_with(expected), "{plan:?}");
    }
}

#[test]
fn a_store_becomes_the_secondary_one_without_an_unmount() {
    let old = json!({"uri": "s3://b", "auth": {"secretRef": {"name": "s"}}});
    let case = edited(&json!({"uri": "s3://new", "secondary": old}));
    assert_eq!(wanted(&case).options["secondary"], "s3://b");
    assert_eq!(said(&case.plan()), "Readable Mounting !Healthy");
    assert!(case.plan().volume.is_empty());
}

#[test]
fn the_removal_of_a_secondary_store_waits_for_its_files() {
    let mut case = Case {
        dataset: one(),
        ..mounted(&json!({"secondary": secondary("s")}), MountUsage::default())
    };
    let wanted = Some(wanted(&case));
    let error = |code| CallError::new(code, "the masters' words");
    let failed = |second, code| Outcome::Failed {
        at: at(second),
        failures: 1,
        error: error(code),
    };
    let running = |previous| Outcome::Running {
        since: at(960),
        previous,
    };
    for (outcome, expected, calls) in [
        (running(None), "Mounting !Healthy", 0),
        (
            failed(1000, Code::NotEmpty),
            "!Settled SecondaryNotEmpty",
            0,
        ),
        (failed(900, Code::NotEmpty), "Mounting SecondaryNotEmpty", 1),
        (
            running(Some(error(Code::NotEmpty))),
            "!Settled SecondaryNotEmpty",
            0,
        ),
        (failed(1000, Code::Timeout), "!Settled StoreUnreachable", 0),
    ] {
        let wanted = wanted.clone();
        case.attempts
            .insert("/ns/d".to_owned(), Attempt { wanted, outcome });
        let plan = case.plan();
        assert_eq!(
            (said(&plan), plan.calls.len()),
            (format!("Readable {expected}"), calls)
        );
        assert!(plan.findings[0].outdated, "kubectl wait must go on waiting");
    }
    // Pods of a new Dataset must not see the secondary store of an earlier one.
    (case.dataset.status, case.attempts) = (None, BTreeMap::new());
    assert_eq!(case.plan().calls, [Call::Unmount("/ns/d".to_owned())]);
}

#[test]
fn the_removal_of_a_secondary_store_waits_for_its_last_requests() {
    let mut case = Case::default();
    assert!(!case.plan().findings[0].outdated);
    let row = case.table.as_mut().unwrap().get_mut("/ns/d").unwrap();
    row.uses_former_secondary = true;
    let plan = case.plan();
    assert_eq!(said(&plan), "Readable Mounting !Healthy");
    assert!(plan.findings[0].outdated, "kubectl wait must go on waiting");
    assert!(plan.findings[1].message.ends_with("keep it running"));
    assert!(plan.calls.is_empty() && plan.requeue_after.is_some());
}

#[test]
fn events_that_do_not_arrive_degrade_the_dataset() {
    for (secret, state, shown, reason, message) in [
        ("hook", State::Waiting, "Waiting", "!Healthy", ""),
        ("hook", State::Healthy, "Healthy", "!Healthy", ""),
        (
            "hook",
            State::Failed,
            "Failed",
            "EventsFailing",
            "/: events: a remedy",
        ),
        (
            "hook",
            State::MissingEvents,
            "MissingEvents",
            "EventsMissed",
            "a remedy",
        ),
        (
            "absent",
            State::Waiting,
            "Waiting",
            "SecretNotFound",
            "create it",
        ),
        (
            "short",
            State::Waiting,
            "Waiting",
            "EventsFailing",
            "key token of Secret short",
        ),
    ] {
        let events = Some(EventStatus {
            state: state.into(),
            message: "a remedy".to_owned(),
            missed: 2,
            ..EventStatus::default()
        });
        let usage = MountUsage {
            events,
            ..MountUsage::default()
        };
        let plan = mounted(&json!({"events": webhook(secret)}), usage).plan();
        assert_eq!(said(&plan), format!("Readable !Settled {reason}"));
        assert!(plan.findings[2].message.contains(message), "{plan:?}");
        let status = &plan.figures.events[0];
        assert_eq!((&*status.state, status.missed_events), (shown, 2));
    }
}

#[test]
fn the_url_of_a_webhook_leads_to_its_secret_only() {
    let case = edited(&json!({"path": "/a b/ü?", "events": webhook("hook")}));
    let status = case.plan().figures;
    let path = "/ns/d/a%20b/%C3%BC%3F";
    assert_eq!(
        status.events[0].url,
        Some(format!("https://forebay-events.system.svc{path}"))
    );
    assert_eq!(status.webhook_ca.as_deref(), Some("PEM"));
    let secret = |path: &str| events::webhook_secret(&case.dataset, &events::mount_of_url(path));
    assert_eq!(
        [secret(path), secret(&format!("{path}/"))],
        [Some("hook"); 2]
    );
    assert_eq!(["/ns/d", "/ns/d/a%20b", "/%ff", ""].map(secret), [None; 4]);
    let feed = edited(&json!({"events": {"feed": {}}})).plan().figures;
    assert_eq!((&feed.events[0].url, feed.webhook_ca), (&None, None));
}

#[test]
fn a_move_is_complete_only_after_a_run_that_left_nothing() {
    let after = |change: fn(&mut MoveStatus)| {
        let mut report = MoveStatus {
            to: "primary".to_owned(),
            last_run_ns: 1,
            ..MoveStatus::default()
        };
        change(&mut report);
        Some(report)
    };
    let fields = json!({"secondary": secondary("s"), "move": {"to": "primary"}});
    for (moving, state, reason) in [
        (None, "Pending", "!Healthy"),
        (after(|it| it.sources_kept = 9), "Complete", "!Healthy"),
        (after(|it| it.last_run_ns = 0), "Pending", "!Healthy"),
        (after(|it| it.files_left = 1), "Pending", "!Healthy"),
        (after(|it| it.sources_due = 1), "Pending", "!Healthy"),
        (
            after(|it| it.to = "secondary".into()),
            "Pending",
            "!Healthy",
        ),
        (after(|it| it.is_running = true), "Running", "!Healthy"),
        (
            after(|it| it.error = "denied".into()),
            "Failed",
            "MoveFailing",
        ),
    ] {
        let plan = mounted(
            &fields,
            MountUsage {
                moving,
                ..MountUsage::default()
            },
        )
        .plan();
        assert_eq!(plan.figures.moving[0].state, state);
        assert_eq!(said(&plan), format!("Readable !Settled {reason}"));
    }
}

#[test]
fn ready_waits_until_masters_and_workers_have_a_change() {
    let mut case = Case::default();
    case.table
        .as_mut()
        .unwrap()
        .get_mut("/ns/d")
        .unwrap()
        .is_spreading = true;
    let plan = case.plan();
    assert_eq!(said(&plan), "Readable Mounting !Healthy");
    assert!(plan.findings[0].outdated && plan.calls.is_empty());

    let mut case = Case::default();
    case.secrets
        .insert("s".to_owned(), Secret::Present(credentials("another key")));
    assert!(case.plan().findings[0].outdated);
}

#[test]
fn a_claim_needs_its_grant() {
    for (claim, writes, refusal) in [
        (json!({"name": "other"}), false, "has no claim nfs"),
        (json!({"name": "nfs"}), false, "has no claim nfs"),
        (
            json!({"name": "nfs", "access": {"namespaces": ["ns"]}}),
            true,
            "is read-only",
        ),
        (
            json!({"name": "nfs", "access": {"namespaces": ["ns"]}, "writable": true}),
            true,
            "",
        ),
    ] {
        let (mut case, mut shared) = (
            edited(&json!({"secondary": {"uri": "pvc://nfs/d"}})),
            cluster("cache", &["ns"]),
        );
        shared.spec.claims = vec![serde_json::from_value(claim).unwrap()];
        (case.cluster, case.table) = (Some(shared), Some(Table::new()));
        case.dataset.spec.write =
            writes.then(|| serde_json::from_value(json!({"mode": "through"})).unwrap());
        let plan = case.plan();
        if refusal.is_empty() {
            assert_eq!(
                wanted(&case).options["secondary.claim_path"],
                "/mnt/claims/nfs"
            );
        } else {
            assert!(
                plan.calls.is_empty() && plan.findings[0].message.contains(refusal),
                "{plan:?}"
            );
        }
    }
}

#[test]
fn masters_that_have_lost_a_mount_are_told_its_commit_and_that_it_was_frozen() {
    let fields = json!({"uri": "hf://org/model", "frozen": "v1"});
    let mut case = mounted(&fields, MountUsage::default());
    case.table
        .as_mut()
        .unwrap()
        .get_mut("/ns/d")
        .unwrap()
        .options
        .insert("commit".into(), "abc".into());
    let plan = case.plan();
    assert_eq!(
        (said(&plan).as_str(), plan.calls.len()),
        ("!Freezing Freezing !NotReady", 0)
    );
    (case.dataset.status, case.table) = (Some(plan.figures), Some(Table::new()));
    let before = wanted(&case).before.unwrap();
    assert!(
        before.was_frozen && before.commit == "abc" && case.plan().figures.revisions.len() == 1
    );
    case.dataset.spec.mounts[0].frozen = Some("v2".into());
    assert_eq!(wanted(&case).before, None);
}

#[test]
fn a_restored_backup_changes_neither_commit_nor_digest() {
    let with = |commit: &str, digest: &str| {
        let frozen = Some(FreezeStatus {
            name: "v1".into(),
            state: freeze_status::State::Frozen.into(),
            since_ns: 1,
            digest: digest.into(),
            ..FreezeStatus::default()
        });
        let mut case = mounted(
            &json!({"uri": "hf://org/model", "frozen": "v1"}),
            MountUsage {
                frozen,
                ..MountUsage::default()
            },
        );
        case.table
            .as_mut()
            .unwrap()
            .get_mut("/ns/d")
            .unwrap()
            .options
            .insert("commit".into(), commit.into());
        case
    };
    let restored = |commit, digest| {
        let mut case = with(commit, digest);
        case.dataset.status = Some(with("new", "new").plan().figures);
        case
    };
    assert_eq!(
        wanted(&restored("old", "new")).before.unwrap().commit,
        "new"
    );
    let plan = restored("new", "old").plan();
    assert!(said(&plan).starts_with("!FreezeBroken"), "{plan:?}");
    let list = plan.figures.revisions[0].frozen.clone().unwrap();
    assert_eq!(
        (&*list.state, list.digest.as_deref()),
        ("Lost", Some("new"))
    );
}

#[test]
fn a_new_dataset_serves_neither_the_store_of_its_predecessor_nor_another_list() {
    let digest = "0".repeat(32);
    let mounts = json!([{"uri": "s3://b", "secretRef": {"name": "s"}, "frozen": "v1", "frozenDigest": digest}]);
    let case = |uri: &str, name: &str, digest: &str| {
        let mut row = row(uri, "k");
        row.options.insert("frozen".to_owned(), name.to_owned());
        let mut list = forebay_proto::v1::FreezeStatus {
            name: name.to_owned(),
            digest: digest.to_owned(),
            since_ns: 1,
            ..Default::default()
        };
        list.set_state(forebay_proto::v1::freeze_status::State::Frozen);
        let usage = MountUsage {
            frozen: Some(list),
            ..MountUsage::default()
        };
        Case {
            dataset: dataset(&mounts),
            table: Some([("/ns/d".to_owned(), row)].into()),
            usage: [("/ns/d".to_owned(), usage)].into(),
            ..Case::default()
        }
    };
    for (uri, version, list, expected) in [
        ("s3://b", "v1", digest.as_str(), true),
        ("s3://former", "v1", &digest, false),
        ("s3://b", "v0", &digest, false),
        ("s3://b", "v1", "other", false),
    ] {
        let case = case(uri, version, list);
        assert_eq!(
            may_serve(&case.dataset, case.table.as_ref().unwrap(), &case.usage),
            expected
        );
        assert_eq!(case.plan().figures.under_store.is_some(), expected);
    }
    assert!(case("s3://b", "v1", &digest).plan().findings[0].holds);
    assert_eq!(
        case("s3://b", "v1", "other").plan().findings[0].reason,
        Reason::FreezeBroken
    );
}

#[test]
fn the_identity_of_the_cluster_is_used_only_where_it_is_granted() {
    let case = |fields: Value, namespace: &str| {
        let mut mount = json!({"auth": null, "options": {"podIdentity": true}});
        mount
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        let mut case = edited(&mount);
        let grants = json!([{"namespaces": [namespace], "uris": ["s3://b/team/"]}]);
        case.cluster.as_mut().unwrap().spec.pod_identity = serde_json::from_value(grants).unwrap();
        case
    };
    for uri in ["s3://b/team", "s3://b/team/a"] {
        let wanted = wanted(&case(json!({"uri": uri}), "ns"));
        assert_eq!(
            (wanted.options["pod_identity"].as_str(), wanted.credentials),
            ("true", None)
        );
    }
    let granted = || json!({"uri": "s3://b/team"});
    let mut writing = case(granted(), "ns");
    writing.dataset.spec.write = serde_json::from_value(json!({"mode": "through"})).unwrap();
    // With the volume of a read-only Dataset, the plan would only report its replacement.
    let claim = writing.claim.take();
    writing.volume = None;
    writing.volume = serde_json::from_value(writing.plan().apply[0].to_json()).unwrap();
    writing.claim = claim;
    let elsewhere = json!({"podIdentity": true, "endpoint": "https://thief"});
    let other = json!({"uri": "s3://b/other", "options": {"podIdentity": true}});
    let refusals = vec![
        (case(granted(), "other"), "does not grant"),
        (case(json!({"uri": "s3://b"}), "ns"), "does not grant"),
        (case(json!({"uri": "s3://b/team2"}), "ns"), "does not grant"),
        (
            case(json!({"uri": "s3://b/team/../x"}), "ns"),
            "does not grant",
        ),
        (
            case(json!({"uri": "s3://b/team", "secondary": other}), "ns"),
            "does not grant",
        ),
        (
            case(json!({"uri": "s3://b/team", "options": elsewhere}), "ns"),
            "excludes the option endpoint",
        ),
        (writing, "read-only"),
    ];
    for (case, why) in refusals {
        let plan = case.plan();
        assert!(plan.calls.is_empty(), "{plan:?}");
        assert!(plan.findings[2].message.contains(why), "{plan:?}");
    }
}

#[test]
fn a_token_for_gke_has_the_pool_of_its_project_as_audience() {
    let audiences = |cluster: &str| {
        let auth = json!({"serviceAccountName": "a"});
        let case =
            edited(&json!({"uri": "gs://b", "auth": auth, "options": {"gkeCluster": cluster}}));
        let tokens = auth::tokens(&case.dataset).into_iter();
        tokens.map(|token| token.audience).collect::<Vec<_>>()
    };
    assert_eq!(
        audiences("projects/p/locations/l/clusters/c"),
        ["p.svc.id.goog"]
    );
    assert!(audiences("kubernetes.default.svc").is_empty());
}
