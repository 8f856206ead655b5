//! `forebay doctor URI --write`.

use forebay_testkit::process::Forebay;
use serde_json::Value;
use std::{collections::BTreeMap, fs};

/// The verdict and the text of each check.
fn findings(doctor: Forebay) -> BTreeMap<String, (String, String)> {
    let output = doctor.args(["--write", "--json"]).run().unwrap();
    let lines = String::from_utf8(output.stdout).unwrap();
    let findings = lines.lines().map(|line| {
        let finding: Value = serde_json::from_str(line).unwrap();
        let [check, verdict, text] =
            ["check", "verdict", "text"].map(|key| finding[key].as_str().unwrap().to_owned());
        (check, (verdict, text))
    });
    findings.collect()
}

#[test]
fn a_directory_passes_and_keeps_only_its_own_files() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("own"), "own").unwrap();
    let uri = format!("file://{}", dir.path().display());
    let found = findings(Forebay::new("doctor").unwrap().arg(uri));
    for check in [
        "writes",
        "listings",
        "ranges",
        "conditions",
        "multipart",
        "copies",
    ] {
        assert_eq!(found[check].0, "ok", "{found:#?}");
    }
    assert!(
        !found.contains_key("tags") && !found.contains_key("clean-up"),
        "{found:#?}"
    );
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}
