//! StorageClasses that give each claim a directory of its own in a Dataset.

use crate::plan::name::{DRIVER, Key};
use k8s_openapi::api::{core::v1::PersistentVolumeClaim, storage::v1::StorageClass};
use kube::ResourceExt;

/// Parameter that names the Dataset: `NAMESPACE/NAME`.
const DATASET: &str = "dataset";
/// Parameter with the directory of a claim.
const DIRECTORY: &str = "directory";
/// The directory of a claim unless the StorageClass says otherwise.
const OWN: &str = "${pvc.namespace}/${pvc.name}";
const NAMESPACE: &str = "${pvc.namespace}";
const NAME: &str = "${pvc.name}";
/// Annotations by which Kubernetes tells who is to make the volume of a claim. The second is that of older versions.
const PROVISIONERS: [&str; 2] = [
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
];

/// Whether Kubernetes expects a volume for the claim from us.
pub fn is_expected(claim: &PersistentVolumeClaim) -> bool {
    let annotations = claim.annotations();
    let mut names = PROVISIONERS.iter().filter_map(|key| annotations.get(*key));
    names.any(|name| name == DRIVER)
}

/// Whether a StorageClass is one of ours.
pub fn is_ours(class: &StorageClass) -> bool {
    class.provisioner == DRIVER
}

/// The Dataset of a StorageClass of ours. Fails with what has to be corrected.
pub fn dataset(class: &StorageClass) -> Result<Key, String> {
    let parameters = class.parameters.clone().unwrap_or_default();
    let bad = |what: &str| Err(format!("StorageClass {}: {what}", class.name_any()));
    let known = |name: &String| name == DATASET || name == DIRECTORY;
    if let Some(unknown) = parameters.keys().find(|name| !known(name)) {
        return bad(&format!(
            "unknown parameter '{unknown}': use {DATASET} and {DIRECTORY}"
        ));
    }
    match parameters
        .get(DATASET)
        .and_then(|text| text.split_once('/'))
    {
        Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() => {
            Ok(Key::new(namespace, name))
        }
        _ => bad(&format!(
            "parameter {DATASET} must name a Dataset as NAMESPACE/NAME"
        )),
    }
}

/// The directory of a claim in the Dataset of its StorageClass. Fails with what has to be corrected.
pub fn directory(class: &StorageClass, claim: &Key) -> Result<String, String> {
    let parameters = class.parameters.as_ref();
    let template = parameters.and_then(|parameters| parameters.get(DIRECTORY));
    let template = template.map_or(OWN, String::as_str);
    let names = template.split('/').map(|part| match part {
        NAMESPACE => Some(claim.namespace.as_str()),
        NAME => Some(claim.name.as_str()),
        "" | "." | ".." => None,
        // Commas and spaces separate the quotas of a mount.
        part => (!part.contains("${") && !part.contains([',', ' '])).then_some(part),
    });
    // Otherwise two claims could get the same directory, or one above another's.
    let is_own = template.ends_with(OWN);
    let directory = names.collect::<Option<Vec<_>>>().filter(|_| is_own);
    directory.map(|names| names.join("/")).ok_or_else(|| {
        let class = class.name_any();
        format!("StorageClass {class}: parameter {DIRECTORY} must be a relative path without commas or spaces that ends with {OWN}, not '{template}'")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn class(parameters: &Value, reclaim: &str) -> StorageClass {
        serde_json::from_value(json!({
            "metadata": {"name": "c"},
            "provisioner": DRIVER,
            "parameters": parameters,
            "reclaimPolicy": reclaim,
        }))
        .unwrap()
    }

    #[test]
    fn each_claim_has_a_directory() {
        let claim = Key::new("team", "run-1");
        for (template, expected) in [
            (None, Ok("team/run-1")),
            (
                Some("runs/${pvc.namespace}/${pvc.name}"),
                Ok("runs/team/run-1"),
            ),
            (Some("runs/${pvc.name}"), Err("that ends with")),
            (Some("${pvc.namespace}-${pvc.name}"), Err("that ends with")),
            (
                Some("../${pvc.namespace}/${pvc.name}"),
                Err("relative path"),
            ),
            (Some("/${pvc.namespace}/${pvc.name}"), Err("relative path")),
            (
                Some("${pvc.uid}/${pvc.namespace}/${pvc.name}"),
                Err("relative path"),
            ),
        ] {
            let mut parameters = json!({DATASET: "ml/d"});
            if let Some(template) = template {
                parameters[DIRECTORY] = template.into();
            }
            let found = directory(&class(&parameters, "Retain"), &claim);
            match expected {
                Ok(expected) => assert_eq!(found.as_deref(), Ok(expected)),
                Err(part) => assert!(found.unwrap_err().contains(part), "{template:?}"),
            }
        }
    }

    #[test]
    fn what_is_wrong_with_a_class_is_named() {
        let good = json!({DATASET: "ml/d"});
        assert_eq!(dataset(&class(&good, "Retain")), Ok(Key::new("ml", "d")));
        for (parameters, expected) in [
            (json!({}), "NAMESPACE/NAME"),
            (json!({DATASET: "d"}), "NAMESPACE/NAME"),
            (
                json!({DATASET: "ml/d", "size": "1"}),
                "unknown parameter 'size'",
            ),
        ] {
            let error = dataset(&class(&parameters, "Delete")).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
