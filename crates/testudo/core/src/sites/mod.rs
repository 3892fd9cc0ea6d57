//! What differs between the clusters: classes, registries, and the image of Testudo's own pods.
//!
//! Each Cluster states only its own names, in `spec.site`. The pairs follow from equal keys, so they hold in both directions,
//! and for a drill on a third cluster. A pair in an instance's `restorePolicy` goes over them.

pub mod missing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_common::text::given;
use farshore_testudo_api::cluster::{Cluster, Site};
use farshore_testudo_api::config::DisasterConfigSpec;
use farshore_testudo_api::restore_policy::{
    ApplyTo, ImagePrefixes, ResourceModifierRule, RestorePolicy,
};
use farshore_testudo_api::sync::TrafficlessConfig;

use crate::modifiers::{ClassKind, Direction, images};

/// The `spec.site` of each Cluster that has one.
#[derive(Clone, Debug, Default)]
pub struct Sites(BTreeMap<String, Site>);

/// The classes of a kind that a site names, by their keys.
pub fn classes(site: &Site, kind: ClassKind) -> &BTreeMap<String, String> {
    match kind {
        ClassKind::Storage => &site.storage_classes,
        ClassKind::Ingress => &site.ingress_classes,
    }
}

impl Sites {
    pub fn new<'a>(clusters: impl IntoIterator<Item = &'a Cluster>) -> Self {
        let described = clusters.into_iter().filter_map(|cluster| {
            let site = cluster.spec.site.clone()?;
            Some((meta::name(&cluster.metadata).to_owned(), site))
        });
        Self(described.collect())
    }

    /// The values that have the same key on both clusters.
    fn pairs<'a>(
        &'a self,
        (from, to): (&str, &str),
        names: impl Fn(&'a Site) -> &'a BTreeMap<String, String>,
    ) -> Vec<(&'a str, &'a str)> {
        let (Some(from), Some(to)) = (self.0.get(from), self.0.get(to)) else {
            return Vec::new();
        };
        let there = names(to);
        names(from)
            .iter()
            .filter_map(|(key, name)| Some((name.as_str(), there.get(key)?.as_str())))
            .collect()
    }

    /// What the second cluster calls a class of the first, if both name it.
    pub(crate) fn class(
        &self,
        kind: ClassKind,
        clusters: (&str, &str),
        class: &str,
    ) -> Option<&str> {
        let pairs = self.pairs(clusters, |site| classes(site, kind));
        let (_, there) = pairs.into_iter().find(|(here, _)| *here == class)?;
        Some(there)
    }

    /// The rules that map the classes of the first cluster to those of the second.
    pub(crate) fn class_rules(&self, clusters: (&str, &str)) -> Vec<ResourceModifierRule> {
        let mut rules = Vec::new();
        for kind in [ClassKind::Storage, ClassKind::Ingress] {
            for (here, there) in self.pairs(clusters, |site| classes(site, kind)) {
                if here != there {
                    rules.push(kind.rule(here, there));
                }
            }
        }
        rules
    }

    /// Adds the registries of two clusters to the rewrites of a policy, except for prefixes that it rewrites itself.
    pub(crate) fn add_rewrites(&self, clusters: (&str, &str), rewrites: &mut Vec<ImagePrefixes>) {
        if clusters.0 == clusters.1 {
            return;
        }
        for (here, there) in self.pairs(clusters, |site| &site.registries) {
            if !rewrites
                .iter()
                .any(|own| images::bare(&own.source_prefix) == here)
            {
                rewrites.push(ImagePrefixes {
                    source_prefix: here.into(),
                    target_prefix: there.into(),
                    ..ImagePrefixes::default()
                });
            }
        }
    }

    /// The image of Testudo's pods on a cluster, if that names one.
    pub fn helper_image(&self, cluster: &str) -> Option<&str> {
        given(&self.0.get(cluster)?.helper_image)
    }

    /// A DataSync's `own` settings as they apply on one cluster. Its one image serves all clusters, so its registry is mapped.
    pub fn trafficless(
        &self,
        cluster: &str,
        own: Option<&TrafficlessConfig>,
        config: Option<&DisasterConfigSpec>,
        policy: Option<&RestorePolicy>,
    ) -> TrafficlessConfig {
        let mut settings = own.cloned().unwrap_or_default();
        let Some(image) = given(&settings.image) else {
            settings.image = self.helper_image(cluster).map(Into::into);
            return settings;
        };
        let Some(config) = config else {
            return settings;
        };
        let direction = Direction {
            source: &config.source_cluster,
            target: &config.target_cluster,
            forward: cluster != config.source_cluster,
        };
        // An invalid policy is reported where the restore is built.
        let of_policy = policy
            .and_then(|policy| images::rewrites(policy, ApplyTo::ResourceSync, direction).ok());
        let mut rewrites = of_policy.unwrap_or_default();
        for from in [direction.source, direction.target] {
            self.add_rewrites((from, cluster), &mut rewrites);
        }
        if let Some(image) = images::rewritten(&rewrites, image) {
            settings.image = Some(image);
        }
        settings
    }
}

/// How an instance's classes are mapped in one direction.
#[derive(Clone, Copy, Debug)]
pub struct Mapping<'a> {
    pub sites: &'a Sites,
    pub policy: Option<&'a RestorePolicy>,
    pub direction: Direction<'a>,
}

impl<'a> Mapping<'a> {
    /// The class that an object of this namespace gets on the other cluster.
    pub fn class(self, kind: ClassKind, namespace: &str, class: &'a str) -> &'a str {
        self.policy
            .and_then(|policy| kind.mapped(policy, self.direction, namespace, class))
            .or_else(|| self.sites.class(kind, self.direction.clusters(), class))
            .unwrap_or(class)
    }
}
