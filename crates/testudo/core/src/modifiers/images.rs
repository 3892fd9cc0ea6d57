//! The bulk action `rewriteImage`. Velero replaces only whole values, so each image of the backup gets a rule.

use std::collections::BTreeMap;

use farshore_common::object::{items, path, text};
use farshore_testudo_api::restore_policy::{
    ApplyTo, BulkAction, ImagePrefixes, ResourceModifierRule, RestorePolicy, UnmatchedPolicy,
};
use serde_json::Value;

use super::system::{patch, rule_if};
use super::{Direction, Refusal, reject};
use crate::kinds::{self, Kind};

/// The rewrites of one restore, each from the backup's prefix to the target's. Refused if any action is malformed.
pub fn rewrites(
    policy: &RestorePolicy,
    restore: ApplyTo,
    direction: Direction,
) -> Result<Vec<ImagePrefixes>, Refusal> {
    let mut all: Vec<ImagePrefixes> = Vec::new();
    for (index, action) in policy.bulk_modifier_actions.iter().enumerate() {
        if action.action != BulkAction::RewriteImage || action.enabled == Some(false) {
            continue;
        }
        let reject =
            |why: &str| reject(format!("restorePolicy.bulkModifierActions[{index}] {why}"));
        let mut rewrite = action.image_rewrite.clone().unwrap_or_default();
        if bare(&rewrite.source_prefix).is_empty() || bare(&rewrite.target_prefix).is_empty() {
            return reject("needs imageRewrite.sourcePrefix and targetPrefix");
        }
        if !matches!(rewrite.digest_policy.as_deref(), None | Some("Preserve")) {
            return reject("has an unknown digestPolicy; use Preserve");
        }
        if action.apply_to.contains(&ApplyTo::DataSync) {
            return reject("cannot apply to dataSync; set spec.site.helperImage of each Cluster");
        }
        if !direction.forward {
            std::mem::swap(&mut rewrite.source_prefix, &mut rewrite.target_prefix);
        }
        if direction.suits(action.direction_policy)
            && (action.apply_to.is_empty() || action.apply_to.contains(&restore))
        {
            if all
                .iter()
                .any(|other| bare(&other.source_prefix) == bare(&rewrite.source_prefix))
            {
                return reject(&format!(
                    "rewrites {} twice; remove it, or set its directionPolicy",
                    rewrite.source_prefix
                ));
            }
            all.push(rewrite);
        }
    }
    Ok(all)
}

/// The rules for these workloads of a backup. Refused if an image has no rewrite and `unmatchedPolicy` is Fail.
pub fn rules<'a>(
    rewrites: &[ImagePrefixes],
    workloads: impl Iterator<Item = (Kind, &'a Value)>,
) -> Result<Vec<ResourceModifierRule>, Refusal> {
    let strict = rewrites
        .iter()
        .any(|r| r.unmatched_policy == Some(UnmatchedPolicy::Fail));
    let mut changes = BTreeMap::new();
    for (kind, workload) in workloads {
        for (field, image) in images(kind, workload) {
            match rewritten(rewrites, image) {
                Some(new) if new != image => {
                    _ = changes.insert((kinds::group_resource(kind), field, image), new)
                }
                None if strict => {
                    return reject(format!(
                        "no rewriteImage action matches image {image} of {} {}; add one, or set unmatchedPolicy: Keep",
                        kind.kind,
                        path(workload)
                    ));
                }
                _ => {}
            }
        }
    }
    let rules = changes.into_iter().map(|((resource, path, image), new)| {
        rule_if(&resource, image, patch("replace", &path, &new))
    });
    Ok(rules.collect())
}

/// Each image of a workload, after its JSON pointer.
fn images(kind: Kind, workload: &Value) -> impl Iterator<Item = (String, &str)> {
    let job = if kind == kinds::CRON_JOB {
        "/spec/jobTemplate"
    } else {
        ""
    };
    ["initContainers", "containers"]
        .into_iter()
        .flat_map(move |list| {
            let list = format!("{job}/spec/template/spec/{list}");
            let containers = workload.pointer(&list).into_iter().flat_map(items);
            containers
                .enumerate()
                .map(move |(index, c)| (format!("{list}/{index}/image"), text(&c["image"])))
        })
}

pub(crate) fn bare(prefix: &str) -> &str {
    prefix.trim_end_matches('/')
}

/// The longest prefix decides. An image that already has a target's prefix stays as it is.
pub(crate) fn rewritten(rewrites: &[ImagePrefixes], image: &str) -> Option<String> {
    let moved = rewrites
        .iter()
        .map(|r| (&r.source_prefix, &r.target_prefix));
    let kept = rewrites
        .iter()
        .map(|r| (&r.target_prefix, &r.target_prefix));
    let matching = moved.chain(kept).filter_map(|(from, to)| {
        let rest = image.strip_prefix(bare(from))?;
        // A colon before a slash begins a port, which makes it another registry.
        let is_tag = rest.starts_with([':', '@']) && !rest.contains('/');
        (rest.is_empty() || rest.starts_with('/') || is_tag).then_some((bare(to), rest))
    });
    let (to, rest) = matching.min_by_key(|(_, rest)| rest.len())?;
    Some(format!("{to}{rest}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn restored(image: &str, from: &str) -> Result<Option<String>, Refusal> {
        let action = |from: &str, to: &str| {
            let prefixes =
                json!({"sourcePrefix": from, "targetPrefix": to, "unmatchedPolicy": "Fail"});
            json!({"action": "rewriteImage", "imageRewrite": prefixes})
        };
        let actions = [
            action("a.test/", "b.test"),
            action("a.test/db", "c.test/pg"),
        ];
        let policy = from_value(json!({"bulkModifierActions": actions})).unwrap();
        let rewrites = rewrites(
            &policy,
            ApplyTo::Drill,
            Direction::of("east", "west", from)?,
        )?;
        let pod = json!({"spec": {"initContainers": [{"image": image}]}});
        let job = json!({"spec": {"jobTemplate": {"spec": {"template": pod}}}});
        let mut rules = rules(&rewrites, [(kinds::CRON_JOB, &job)].into_iter())?;
        Ok(rules.pop().and_then(|rule| rule.patches[0].value.clone()))
    }

    #[test]
    fn the_longest_whole_prefix_is_rewritten_in_either_direction() {
        for (east, west) in [
            ("a.test/web@sha256:1", "b.test/web@sha256:1"),
            ("a.test/db:16", "c.test/pg:16"),
            ("a.test/dbx", "b.test/dbx"),
        ] {
            assert_eq!(restored(east, "east"), Ok(Some(west.into())));
            assert_eq!(restored(west, "west"), Ok(Some(east.into())));
            assert_eq!(restored(west, "east"), Ok(None));
        }
        for other in ["a.testing/web", "a.test:5000/web"] {
            assert!(restored(other, "east").unwrap_err().message.contains(other));
        }
    }
}
