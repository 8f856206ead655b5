//! The cache settings of a Dataset, as far as its cluster allows them.

use crate::plan::{
    name::{Key, root},
    reason::Reason,
};
use forebay_crds::{CacheCluster, Dataset, Priority};
use forebay_types::mount_option::CACHE_ROOT;
use kube::ResourceExt;

/// The options of each of its mounts.
pub(super) fn options(dataset: &Dataset, cluster: &CacheCluster) -> Vec<(String, String)> {
    let cache = dataset.spec.cache.as_ref();
    let options = cache.map(|cache| cache.options(highest(dataset, cluster)));
    let mut options = options.unwrap_or_default();
    if !options.is_empty() {
        options.push((CACHE_ROOT.to_owned(), root(&Key::of(dataset))));
    }
    options
}

fn highest(dataset: &Dataset, cluster: &CacheCluster) -> Priority {
    let namespace = dataset.namespace().unwrap_or_default();
    let entry = |name: &str| cluster.spec.limits.iter().find(|it| it.namespace == name);
    let given = entry(&namespace)
        .or_else(|| entry("*"))
        .and_then(|it| it.priority);
    given.unwrap_or(if cluster.namespace() == Some(namespace) {
        Priority::High
    } else {
        Priority::Normal
    })
}

/// Reason and message if a setting cannot take effect.
pub(super) fn trouble(dataset: &Dataset, cluster: &CacheCluster) -> Option<(Reason, String)> {
    let (cache, name) = (dataset.spec.cache.as_ref()?, Key::of(cluster));
    let mut tiers = cluster.spec.workers.iter().flat_map(|group| &group.tiers);
    if !cache.media.is_empty() && !tiers.any(|tier| cache.media.contains(&tier.medium)) {
        let text = format!(
            "spec.cache.media: CacheCluster {name} has no such tier, so nothing is cached and writes fail: add one"
        );
        return Some((Reason::CacheSettingsLimited, text));
    }
    let highest = Some(highest(dataset, cluster));
    let rule = cache
        .rules
        .iter()
        .position(|rule| rule.priority > highest)?;
    let text = format!(
        "spec.cache.rules[{rule}].priority is lowered: allow it for this namespace in spec.limits[].priority of CacheCluster {name}"
    );
    Some((Reason::CacheSettingsLimited, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// The rules and the trouble of a Dataset in a namespace, for a cluster in `ops`.
    fn judge(namespace: &str, limits: &Value, cache: &Value) -> (String, Option<String>) {
        let dataset = json!({
            "metadata": {"name": "d", "namespace": namespace},
            "spec": {"mounts": [{"uri": "s3://b"}], "cache": cache},
        });
        let cluster = json!({
            "metadata": {"name": "c", "namespace": "ops"},
            "spec": {"limits": limits, "workers": [{"name": "a", "tiers": [{"medium": "MEM", "quota": "1Gi"}]}]},
        });
        let (dataset, cluster) = (
            serde_json::from_value(dataset).unwrap(),
            serde_json::from_value(cluster).unwrap(),
        );
        let options = options(&dataset, &cluster).into_iter();
        let options: Vec<_> = options
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        (
            options.join(" "),
            trouble(&dataset, &cluster).map(|(_, text)| text),
        )
    }

    #[test]
    fn other_namespaces_need_a_grant_for_the_high_priority() {
        let cache = json!({"rules": [{"include": ["m/**"], "priority": "high"}]});
        let grant = json!([{"namespace": "*", "priority": "high"}]);
        let high = |namespace| {
            (
                format!("cache_rules=m/**:priority=high; cache_root=/{namespace}/d"),
                None,
            )
        };
        assert_eq!(judge("ops", &json!([]), &cache), high("ops"));
        assert_eq!(judge("team", &grant, &cache), high("team"));
        let (options, trouble) = judge("team", &json!([]), &cache);
        assert!(options.contains("priority=normal"), "{options}");
        assert!(
            trouble
                .unwrap()
                .starts_with("spec.cache.rules[0].priority is lowered")
        );
    }

    #[test]
    fn media_that_no_tier_has_are_reported_and_no_setting_needs_no_option() {
        let (options, trouble) = judge(
            "ops",
            &json!([]),
            &json!({"media": ["SSD", "HDD"], "quota": "1Ki"}),
        );
        assert_eq!(
            options,
            "cache_quota=1024 cache_media=SSD,HDD cache_root=/ops/d"
        );
        assert!(trouble.unwrap().contains("has no such tier"));
        assert_eq!(judge("ops", &json!([]), &json!({})), (String::new(), None));
    }
}
