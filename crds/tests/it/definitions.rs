//! The checked-in definitions are those of the types.

use forebay_crds::crds;
use std::{env, fs};

#[test]
fn the_checked_in_definitions_are_those_of_the_types() {
    let mut drifted = Vec::new();
    for crd in crds() {
        let path = format!("yaml/{}.yaml", crd.spec.names.plural);
        let head = "# Generated from the types in crds/src: make t CRATE=crds UPDATE_CRDS=1 writes it again.\n";
        let text = format!("{head}{}", serde_saphyr::to_string(&crd).unwrap());
        if env::var_os("UPDATE_CRDS").is_some() {
            fs::write(&path, text).unwrap();
        } else if fs::read_to_string(&path).unwrap_or_default() != text {
            drifted.push(path);
        }
    }
    assert!(
        drifted.is_empty(),
        "{drifted:?} differ from the types: run make t CRATE=crds UPDATE_CRDS=1"
    );
}

/// Argo CD compares lists as a whole, and would find each object changed.
#[test]
fn nothing_in_a_list_has_a_default() {
    fn walk(schema: &serde_json::Value, in_list: bool, path: &str) {
        assert!(!in_list || schema.get("default").is_none(), "{path}");
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            walk(property, in_list, &format!("{path}.{name}"));
        }
        if let Some(item) = schema.get("items") {
            walk(item, true, &format!("{path}[]"));
        }
    }
    for crd in crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        walk(&schema["openAPIV3Schema"], false, &crd.spec.names.kind);
    }
}

#[test]
fn every_field_is_explained() {
    fn walk(schema: &serde_json::Value, path: &str, silent: &mut Vec<String>) {
        if let Some(properties) = schema["properties"].as_object() {
            for (name, property) in properties {
                let path = format!("{path}.{name}");
                if property["description"]
                    .as_str()
                    .is_none_or(|text| text.len() < 9)
                {
                    silent.push(path.clone());
                }
                walk(property, &path, silent);
            }
        }
        for below in ["items", "additionalProperties"] {
            if let Some(schema) = schema.get(below) {
                walk(schema, path, silent);
            }
        }
    }
    let mut silent = Vec::new();
    for crd in crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        walk(
            &schema["openAPIV3Schema"],
            &crd.spec.names.kind,
            &mut silent,
        );
    }
    assert!(silent.is_empty(), "no description: {silent:?}");
}
