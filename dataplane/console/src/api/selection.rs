//! Turns the parameter `path` into Datasets of the caller. Every path that reaches a master has passed here.

use super::Result;
use crate::{
    query::Query,
    scope::{Cluster, Dataset, Refusal, Scope},
};
use bytes::Bytes;
use forebay_types::{Name, policy::is_within};
use http::StatusCode;

const MAX_PATH: usize = 4096;

/// The refusal does not tell whether somebody else has such a Dataset.
fn unknown() -> Refusal {
    Refusal::new(
        StatusCode::NOT_FOUND,
        "no Dataset or mount that you may see has this path: check its name and the namespace",
    )
}

impl Scope {
    /// The absolute form of the parameter; the root if it is not set.
    pub(crate) fn path(&self, query: &Query) -> Result<Bytes> {
        let typed = query.bytes("path");
        let names = typed.split(|byte| *byte == b'/');
        let names: Vec<_> = names.filter(|name| !matches!(*name, b"" | b".")).collect();
        if typed.len() > MAX_PATH || names.iter().any(|name| Name::new(name.to_vec()).is_err()) {
            return Err(Refusal::invalid(
                "invalid path: use at most 4,096 bytes, 255 for each name, and no '..'",
            ));
        }
        let absolute = |names: &[&[u8]]| Bytes::from([&b"/"[..], &names.join(&b'/')].concat());
        let whole = absolute(&names);
        if typed.is_empty() || typed.starts_with(b"/") || self.namespace.is_empty() {
            return Ok(whole);
        }
        let relative = self.of_claim(absolute(
            &[&[self.namespace.as_bytes()], &names[..]].concat(),
        ));
        // Tables show a Dataset as NAMESPACE/NAME.
        let whole = self.of_claim(whole);
        let is_as_shown = self.around(&relative).is_err() && self.around(&whole).is_ok();
        Ok(if is_as_shown { whole } else { relative })
    }

    /// People name a claim like a Dataset, but its directory is elsewhere. Other paths stay as they are.
    fn of_claim(&self, path: Bytes) -> Bytes {
        let mut claims = self
            .clusters
            .iter()
            .flat_map(|it| &it.datasets)
            .filter(|it| it.is_claim);
        let moved = claims.find_map(|claim| {
            let named = format!("/{}/{}", claim.namespace, claim.name);
            is_within(&path, named.as_bytes())
                .then(|| [claim.path.as_bytes(), &path[named.len()..]].concat())
        });
        moved.map_or(path, Bytes::from)
    }

    /// The innermost Dataset that contains a path.
    pub(crate) fn around(&self, path: &[u8]) -> Result<(&Cluster, &Dataset)> {
        let all = self.clusters.iter().flat_map(|cluster| {
            cluster
                .datasets
                .iter()
                .map(move |dataset| (cluster, dataset))
        });
        let around = all.filter(|(_, dataset)| is_within(path, dataset.path.as_bytes()));
        around
            .max_by_key(|(_, dataset)| dataset.path.len())
            .ok_or_else(unknown)
    }

    /// Keeps that Dataset and those below the path.
    pub(crate) fn narrow(&mut self, path: &[u8]) -> Result<()> {
        if path == b"/" {
            return Ok(());
        }
        let around = self
            .around(path)
            .ok()
            .map(|(_, dataset)| dataset.path.clone());
        for cluster in &mut self.clusters {
            cluster.datasets.retain(|it| {
                Some(&it.path) == around.as_ref() || is_within(it.path.as_bytes(), path)
            });
        }
        self.clusters.retain(|cluster| !cluster.datasets.is_empty());
        if self.clusters.is_empty() {
            Err(unknown())
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_a_path_leaves_the_datasets_of_the_caller() {
        let datasets = vec![Dataset {
            path: "/ml/images".into(),
            ..Dataset::default()
        }];
        let scope = Scope {
            namespace: "ml".into(),
            clusters: vec![Cluster {
                datasets,
                ..Cluster::default()
            }],
            ..Scope::default()
        };
        let reached = |typed: &str| {
            let path = scope
                .path(&Query::parse(&format!("path={typed}")).unwrap())
                .ok()?;
            scope.around(&path).ok().map(|_| path)
        };
        for typed in [
            "images/a+b",
            "ml/images/a+b",
            "/ml/images/a%20b/",
            "./images//a+b",
        ] {
            assert_eq!(reached(typed).unwrap(), "/ml/images/a b");
        }
        for typed in [
            "",
            "/",
            "/ml",
            "images2",
            "/hr/pay",
            "hr/pay",
            "images/../../hr",
            "images/%2e%2e",
            "images/a%00",
        ] {
            assert_eq!(reached(typed), None, "{typed}");
        }
    }
}
