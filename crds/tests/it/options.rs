//! The fields of a mount describe every under store.

use forebay_crds::{Mount, crds, option_name, untyped_options};
use forebay_ufs_spec::STORES;

#[test]
fn every_under_store_is_described() {
    let crds = crds();
    let dataset = crds.iter().find(|crd| crd.spec.names.kind == "Dataset");
    let schema = serde_json::to_value(&dataset.unwrap().spec.versions[0].schema).unwrap();
    let spec = &schema["openAPIV3Schema"]["properties"]["spec"]["properties"];
    let mount = &spec["mounts"]["items"]["properties"];
    let described = |field: &serde_json::Value, text: &str| {
        let description = field["description"].as_str().unwrap();
        assert!(description.contains(text), "no {text} in {description}");
    };
    for store in STORES.iter().filter(|store| store.capabilities.datasets) {
        described(&mount["uri"], store.uri);
        for key in store.credentials {
            described(&mount["auth"]["properties"]["secretRef"], key.name);
        }
        for option in store.options.iter().filter(|option| option.datasets) {
            let name = option_name(option.key);
            let described = mount["options"]["properties"][&name]["description"].as_str();
            let described = described.unwrap_or_else(|| panic!("no option {name}"));
            assert!(described.contains(option.help), "{name}: {described}");
        }
    }
}

#[test]
fn options_reach_the_masters_in_their_own_form() {
    let mount = r#"{"uri": "s3://b", "options": {"pathStyle": true, "fileMode": 493, "connections": 7, "region": "eu"}}"#;
    let mount: Mount = serde_json::from_str(mount).unwrap();
    let expected = [
        ("connections", "7"),
        ("file_mode", "0755"),
        ("path_style", "true"),
        ("region", "eu"),
    ];
    let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(mount.store_options(), expected.into());
}

#[test]
fn no_spelling_of_anonymous_leaves_a_mount_without_authentication() {
    let secret = r#", "secretRef": {"name": "s"}"#;
    for (value, more, expected) in [
        ("true", "", Ok(None)),
        (r#""true""#, "", Ok(None)),
        (r#""false""#, secret, Ok(Some("s"))),
        (r#""false""#, "", Err("each bucket requires auth")),
        (r#""true""#, secret, Err("only one of")),
        (r#""True""#, "", Err("must be true or false")),
        ("1", secret, Err("must be true or false")),
    ] {
        let mount = format!(r#"{{"uri": "s3://b", "options": {{"anonymous": {value}}}{more}}}"#);
        let parsed: Mount = serde_json::from_str(&mount).unwrap();
        match (parsed.primary().check(None), expected) {
            (Ok(()), Ok(name)) => {
                let secret = parsed.primary().auth(None).secret_ref;
                assert_eq!(secret.as_ref().map(|s| s.name.as_str()), name, "{mount}");
            }
            (Err(why), Err(part)) => assert!(why.contains(part), "{mount}: {why}"),
            (found, _) => panic!("{mount}: {found:?}"),
        }
    }
}

#[test]
fn the_admission_policy_checks_every_untyped_option() {
    let policy = std::fs::read_to_string("../manifests/default/dataset-policy.yaml").unwrap();
    assert_eq!(untyped_options().count(), 2);
    for name in untyped_options() {
        assert!(
            policy.contains(&format!("the option {name} must be true or false")),
            "{name}"
        );
    }
}
