//! Ready, Progressing and Degraded.

use super::*;

#[test]
fn conditions_say_what_is_the_matter() {
    let wanted = |key: &str| {
        Some(Wanted {
            options: row("s3://b", key).options,
            ..Wanted::new("/ns/d", &one().spec.mounts[0], Some(sealed("s3://b", key)))
        })
    };
    let table = |uri: &str| Some([("/ns/d".to_owned(), row(uri, "k"))].into());
    let secret = |secret: Secret| [("s".to_owned(), secret)].into();
    let elsewhere = |access: &[&str]| Case {
        cluster: Some(cluster("other", access)),
        claim: None,
        volume: None,
        table: Some(Table::new()),
        ..Case::default()
    };
    let cases = vec![
        (Case::default(), "Readable !Settled !Healthy"),
        (
            Case {
                cluster: None,
                ..Case::default()
            },
            "!ClusterNotFound !Waiting !NotReady",
        ),
        (elsewhere(&["team"]), "!NotGranted !Waiting !NotReady"),
        (elsewhere(&["ns"]), "!Mounting Mounting !NotReady"),
        (elsewhere(&["*"]), "!Mounting Mounting !NotReady"),
        // It is still served, for the pods that run.
        (
            Case {
                table: Some(
                    [(
                        "/ns/d".to_owned(),
                        Row {
                            options: [("networks".to_owned(), "public".to_owned())].into(),
                            ..row("s3://b", "k")
                        },
                    )]
                    .into(),
                ),
                claim: Some(claim("Bound")),
                volume: Some(volume("P")),
                ..elsewhere(&[])
            },
            "!NotGranted !Waiting !NotReady",
        ),
        // Whoever writes the Dataset can write the claim, too.
        (
            Case {
                claim: Some(claim("Pending")),
                ..elsewhere(&[])
            },
            "!NotGranted !Waiting !NotReady",
        ),
        (
            Case {
                volume: Some(volume_of("another", "P")),
                ..elsewhere(&[])
            },
            "!NotGranted !Waiting !NotReady",
        ),
        (
            Case {
                table: None,
                ..Case::default()
            },
            "!MastersStarting !Waiting !NotReady",
        ),
        (
            Case {
                table: None,
                cluster: Some(not_ready_for(Reason::NoLeader)),
                ..Case::default()
            },
            "!MastersUnavailable !Waiting !NotReady",
        ),
        (
            Case {
                workers: 0,
                ..Case::default()
            },
            "!NoWorkers !Settled !NotReady",
        ),
        (
            Case {
                workers: 0,
                cluster: Some(not_ready_for(Reason::WorkersStarting)),
                ..Case::default()
            },
            "!WorkersStarting !Settled !NotReady",
        ),
        (
            Case {
                workers: 0,
                cluster: Some(not_ready_for(Reason::NoNodes)),
                ..Case::default()
            },
            "!NoNodes !Settled !NotReady",
        ),
        // What is wrong with its mounts comes first.
        (
            Case {
                workers: 0,
                secrets: secret(Secret::Absent),
                table: Some(Table::new()),
                ..Case::default()
            },
            "!SecretNotFound !Settled !NotReady",
        ),
        (
            Case {
                faults: fault("/ns/d"),
                ..Case::default()
            },
            "Readable !Settled StoreUnreachable",
        ),
        (
            Case {
                faults: fault("/ns/d/former"),
                ..Case::default()
            },
            "Readable !Settled !Healthy",
        ),
        (
            Case {
                secrets: secret(Secret::Absent),
                ..Case::default()
            },
            "Readable !Settled SecretNotFound",
        ),
        (
            Case {
                secrets: secret(Secret::Absent),
                table: Some(Table::new()),
                ..Case::default()
            },
            "!SecretNotFound !Settled !NotReady",
        ),
        (
            Case {
                secrets: secret(Secret::Unreadable("no".into())),
                ..Case::default()
            },
            "Readable !Settled SecretUnreadable",
        ),
        (
            Case {
                secrets: secret(Secret::Present(credentials("x"))),
                ..Case::default()
            },
            "Readable Mounting !Healthy",
        ),
        (
            Case {
                secrets: secret(Secret::Present(credentials(&"x".repeat(900_000)))),
                ..Case::default()
            },
            "Readable !Settled SecretTooLarge",
        ),
        (
            Case {
                secrets: secret(Secret::Present(credentials("x"))),
                ..Case::default()
            }
            .failed(wanted("x"), Code::PermissionDenied, 1),
            "Readable !Settled AccessDenied",
        ),
        (
            Case {
                table: Some(Table::new()),
                ..Case::default()
            }
            .failed(wanted("k"), Code::NotFound, 1),
            "!StoreNotFound !Settled !NotReady",
        ),
        (
            Case {
                table: table("s3://old"),
                ..Case::default()
            },
            "Readable Mounting !Healthy",
        ),
        (
            Case {
                table: table("s3://old"),
                ..Case::default()
            }
            .failed(wanted("k"), Code::NotFound, 1),
            "Readable !Settled StoreNotFound",
        ),
        // It is left of another Dataset of that name.
        (
            Case {
                table: table("s3://old"),
                dataset: dataset(&json!([{"uri": "s3://b", "secretRef": {"name": "s"}}])),
                ..Case::default()
            },
            "!Mounting Mounting !NotReady",
        ),
        (
            Case {
                claim: Some(claim("Pending")),
                ..Case::default()
            },
            "!VolumePending Binding !NotReady",
        ),
        (
            Case {
                claim: Some(claim("Lost")),
                ..Case::default()
            },
            "!VolumePending Binding !NotReady",
        ),
        (
            Case {
                claim: Some(claim("Lost")),
                volume: None,
                ..Case::default()
            },
            "!VolumeReplaced Binding !NotReady",
        ),
    ];
    for (case, expected) in cases {
        assert_eq!(said(&case.plan()), expected);
    }
}

#[test]
fn a_store_is_replaced_while_pods_read_the_old_one() {
    let case = Case {
        table: Some([("/ns/d".to_owned(), row("s3://old", "k"))].into()),
        ..Case::default()
    };
    let plan = case.plan();
    let [Call::Mount(wanted)] = &plan.calls[..] else {
        panic!("{:?}", plan.calls)
    };
    assert_eq!(wanted.uri, "s3://b");
    let ready = &plan.findings[0];
    assert!(ready.holds && ready.outdated, "who waits for it waits on");
    assert!(ready.message.contains("s3://old"), "{}", ready.message);
    let failed = case.failed(Some(wanted.clone()), Code::NotFound, 1).plan();
    assert!(failed.calls.is_empty());
    let degraded = &failed.findings[2];
    assert_eq!(
        (degraded.holds, degraded.reason),
        (true, Reason::StoreNotFound)
    );
    assert!(!Case::default().plan().findings[0].outdated);
}

#[test]
fn volumes_are_closed_while_their_namespace_has_no_access() {
    let closed = |case: &Case| -> Vec<bool> {
        let marks = case.plan().volume.into_iter().filter_map(|act| match act {
            claim::VolumeAction::Annotate(_, forebay_types::policy::ACCESS_ENDED, why) => {
                Some(why.is_some())
            }
            _ => None,
        });
        marks.collect()
    };
    let mut foreign = volume("Q");
    let holder = foreign.spec.as_mut().unwrap().claim_ref.as_mut().unwrap();
    holder.namespace = Some("team".to_owned());
    let shared = |volume: &PersistentVolume| UserVolume {
        volume: Arc::new(volume.clone()),
        claim: Some(Key::new("team", "d")),
    };
    let mut case = Case::default();
    assert!(closed(&case).is_empty());
    case.user_volumes = vec![shared(&foreign)];
    assert_eq!(closed(&case), [true]);

    case.dataset.spec.access = serde_json::from_value(json!({"namespaces": ["team"]})).unwrap();
    assert!(closed(&case).is_empty());
    let mark = (
        forebay_types::policy::ACCESS_ENDED.to_owned(),
        "why".to_owned(),
    );
    foreign.annotations_mut().extend([mark]);
    case.user_volumes = vec![shared(&foreign)];
    assert_eq!(closed(&case), [false]);

    let mut provisioned = foreign.clone();
    let provisioner = ("pv.kubernetes.io/provisioned-by", "csi.forebay.io");
    provisioned.metadata.annotations = Some(crate::plan::name::labels([provisioner]));
    let csi = provisioned.spec.as_mut().unwrap().csi.as_mut().unwrap();
    let attributes = csi.volume_attributes.as_mut().unwrap();
    attributes.insert("subPath".to_owned(), "team/d".to_owned());
    case.user_volumes = vec![shared(&provisioned)];
    assert_eq!(closed(&case), [true], "access is not enough");
    case.dataset.spec.provision = case.dataset.spec.access.clone();
    assert!(closed(&case).is_empty());

    case.cluster = Some(cluster("other", &[]));
    assert_eq!(closed(&case), [true, true]);
}

#[test]
fn a_writable_dataset_reports_that_its_modes_were_lost() {
    let degraded = |case: &Case| case.plan().findings[2].reason;
    let mut case = Case {
        has_loss: true,
        is_used: true,
        ..Case::default()
    };
    assert_eq!(degraded(&case), Reason::Healthy);
    case.dataset.spec.write = serde_json::from_value(json!({"mode": "through"})).unwrap();
    assert_eq!(degraded(&case), Reason::MetadataLost);
    case.has_loss = false;
    assert_eq!(degraded(&case), Reason::Healthy);
}
