//! A rollout starts only at the floor of the feature levels.

use super::*;
use k8s_openapi::jiff::SignedDuration;

/// A cluster whose masters have another image than the operator.
fn before_rollout() -> Case {
    let mut case = Case::default();
    let pod = json!({"containers": [{"name": "master", "image": "forebay:0"}]});
    let set = case.masters.as_mut().unwrap().spec.as_mut().unwrap();
    set.template.spec = Some(serde_json::from_value(pod).unwrap());
    case
}

#[test]
fn pods_keep_their_image_until_the_level_is_known_to_be_at_the_floor() {
    fn below(case: &mut Case) {
        case.view.below_floor = Some("master 2 does not answer".to_owned());
    }
    fn leaderless(case: &mut Case, seconds: i64) {
        case.view = View::default();
        case.view.leaderless_since = Some(case.now - SignedDuration::from_secs(seconds));
    }
    type Change = fn(&mut Case);
    let cases: [(&str, Change, bool); 7] = [
        ("at the floor", |_| {}, true),
        ("below the floor", below, false),
        ("not asked yet", |case| case.view = View::default(), false),
        ("in an election", |case| leaderless(case, 1), false),
        ("without a leader", |case| leaderless(case, 60), true),
        (
            "stopped",
            |case| {
                case.view = View::default();
                case.masters = None;
            },
            true,
        ),
        (
            "passing through another image",
            |case| {
                below(case);
                case.cluster.spec.image = Some("forebay:previous".to_owned());
            },
            true,
        ),
    ];
    for (name, change, rolls) in cases {
        let mut case = before_rollout();
        change(&mut case);
        assert_eq!(case.plan().apply.is_some(), rolls, "{name}");
    }
}

#[test]
fn the_status_says_what_keeps_the_level_below_the_floor() {
    let mut case = before_rollout();
    case.view.below_floor = Some("master 2 does not answer".to_owned());
    let findings = case.plan().findings;
    let pending = findings
        .iter()
        .find(|it| it.reason == Reason::UpgradePending);
    assert_eq!(
        pending.unwrap().message,
        "the upgrade waits for feature level 3: master 2 does not answer"
    );
}
