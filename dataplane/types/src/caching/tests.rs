use super::*;
use crate::SyncPolicy;

fn settings(options: &[(&str, &str)]) -> Result<CacheSettings, String> {
    let options = options
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    CacheSettings::of(&MountSpec::<()> {
        path: "/team/lake/raw".to_owned(),
        uri: "s3://b".to_owned(),
        options: options.collect(),
        sync: SyncPolicy::Auto,
        credentials: None,
    })
}

#[test]
fn the_first_rule_that_matches_applies_alone() {
    let rules =
        " /tmp/** | *.log : admit=False;\n models/**:priority=high ; **:largerThan=1Ki, ttl=7d;";
    let settings = settings(&[(CACHE_RULES, rules)]).unwrap();
    let of = |key: &str, size| {
        let treatment = settings.treatment(key.as_bytes(), size);
        (treatment.is_admitted, treatment.priority, treatment.ttl_s)
    };
    assert_eq!(of("tmp/a/b", 5000), (false, Priority::Normal, 40));
    assert_eq!(of("x.log", 1), (false, Priority::Normal, 40));
    assert_eq!(of("a/x.log", 1024), (true, Priority::Normal, 0));
    assert_eq!(of("a/x.log", 1025), (true, Priority::Normal, 604_800));
    assert_eq!(of("models/m", 5000), (true, Priority::High, 0));
}

#[test]
fn rules_are_relative_to_the_root() {
    let options = [
        (CACHE_RULES, "raw/a:admit=false"),
        (CACHE_ROOT, "/team/lake"),
    ];
    assert!(!settings(&options).unwrap().treatment(b"a", 1).is_admitted);
    assert!(
        settings(&options[..1])
            .unwrap()
            .treatment(b"a", 1)
            .is_admitted
    );
}

#[test]
fn formats_are_known_by_suffix_and_rules_override_them() {
    let settings = settings(&[(CACHE_RULES, "sliced/**:prefetch=auto")]).unwrap();
    let of = |key: &str| {
        let treatment = settings.treatment(key.as_bytes(), 1);
        (treatment.prefetch, treatment.has_footer)
    };
    assert_eq!(of("m.safetensors"), (Prefetch::AfterHeader, false));
    assert_eq!(of("m.GGUF"), (Prefetch::AfterHeader, false));
    assert_eq!(of("sliced/m.gguf"), (Prefetch::Auto, false));
    assert_eq!(of("t/p.parquet"), (Prefetch::Auto, true));
    assert_eq!(of("t/p.orc"), (Prefetch::Auto, true));
    assert_eq!(of("orc"), (Prefetch::Auto, false));
}

#[test]
fn separators_in_patterns_stay_text() {
    let rule = Rule {
        include: vec![r"a;b|c:d,\*".to_owned(), "{x,y}".to_owned()],
        admit: Some(false),
        ..Rule::default()
    };
    let settings = settings(&[(CACHE_RULES, &rule.to_string())]).unwrap();
    let admitted = ["a;b|c:d,*", "y", "a", "a;b|c:d,e"];
    let admitted = admitted.map(|key| settings.treatment(key.as_bytes(), 1).is_admitted);
    assert_eq!(admitted, [false, false, true, true]);
}

#[test]
fn a_refusal_names_the_option_the_rule_and_the_reason() {
    let many = "a:ttl=1s;".repeat(MAX_RULES + 1);
    for (key, value, reason) in [
        (CACHE_RULES, "tmp/**", "rule 1: write PATTERN:SETTING=VALUE"),
        (CACHE_RULES, "a:ttl=1s;b:ttl=7", "rule 2: ttl: use a time"),
        (
            CACHE_RULES,
            "a:priority=top",
            "priority: use one of low, normal, high",
        ),
        (CACHE_RULES, "a:pin=true", "pin: unknown"),
        (CACHE_RULES, "a:larger_than=1", "it has no effect"),
        (
            CACHE_RULES,
            "[a:ttl=1s",
            "pattern '[a': unclosed character class",
        ),
        (CACHE_RULES, ":ttl=1s", "** matches all files"),
        (CACHE_RULES, &many, "65 rules: use at most 64"),
        (CACHE_MEDIA, "MEM,NVME", "unknown tier medium 'NVME'"),
        (CACHE_QUOTA, "much", "bad size"),
        (CACHE_MIN_REPLICAS, "0", "from 1 to 64"),
        (CACHE_ROOT, "/team/la", "or a directory above it"),
    ] {
        let refusal = settings(&[(key, value)]).unwrap_err();
        assert!(
            refusal.contains(key) && refusal.contains(reason),
            "{refusal}"
        );
    }
    assert!(settings(&[(CACHE_MIN_REPLICAS, "3"), (CACHE_MAX_REPLICAS, "2")]).is_err());
    assert!(settings(&[(CACHE_MEDIA, "mem"), ("write", "back")]).is_err());
    assert!(settings(&[(CACHE_MEDIA, "MEM, SSD"), ("write", "back")]).is_ok());
}
