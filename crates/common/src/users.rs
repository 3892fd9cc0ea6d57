//! The users that a namespace allows. OpenShift gives each namespace its own user IDs, groups and SELinux level, and each cluster
//! chooses them by itself. The files of a volume belong to those users, and the level keeps tenants apart.
//!
//! OpenShift's allocator leaves a namespace alone that has a range. It learns of a copied range only when it repairs its
//! records, every eight hours, and may give that range to a new namespace until then. So a sharing can arise after a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::doubt::{self, Doubt};
use crate::inventory::ACCEPT;
use crate::object::{Object, annotation, find, items, name};
use crate::text::shell;
use crate::{Problem, words};

const PREFIX: &str = "openshift.io/sa.scc.";
/// Annotation of a namespace: its user IDs.
pub const UID_RANGE: &str = "openshift.io/sa.scc.uid-range";
const GROUPS: &str = "openshift.io/sa.scc.supplemental-groups";
const LEVEL: &str = "openshift.io/sa.scc.mcs";
/// Annotation of a namespace: Farshore has given it the ranges of the namespace of this name.
pub const COPIED_FROM: &str = "farshore.io/user-ranges-from";

/// The kind in a pattern of [`ACCEPT`] that lets a namespace's ranges be as they are.
const ACCEPTED_KIND: &str = doubt::Kind::UserRange.as_str();
/// Annotation of a pod that OpenShift has admitted.
const ADMITTED_BY: &str = "openshift.io/scc";
/// The user `nobody`.
const NOBODY: i64 = 65534;

/// What OpenShift has assigned to a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserRanges {
    /// The namespace.
    pub namespace: String,
    /// Its annotation openshift.io/sa.scc.uid-range.
    pub users: String,
    /// Its annotation openshift.io/sa.scc.supplemental-groups.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub groups: String,
    /// Its annotation openshift.io/sa.scc.mcs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub level: String,
}

impl UserRanges {
    /// None if the namespace has no range, as on plain Kubernetes.
    pub fn read(namespace: &dyn Object) -> Option<Self> {
        let users = annotation(namespace, UID_RANGE);
        blocks(users).next()?;
        Some(Self {
            namespace: name(namespace).into(),
            users: users.into(),
            groups: annotation(namespace, GROUPS).into(),
            level: annotation(namespace, LEVEL).into(),
        })
    }

    /// The entry for a namespace.
    pub fn find<'a>(all: &'a [Self], namespace: &str) -> Option<&'a Self> {
        all.iter().find(|ranges| ranges.namespace == namespace)
    }

    fn annotations(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            (UID_RANGE, self.users.as_str()),
            (GROUPS, self.groups.as_str()),
            (LEVEL, self.level.as_str()),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty())
    }

    fn overlaps(&self, other: &Self) -> bool {
        let overlap = |own: &str, others: &str| {
            blocks(own)
                .any(|a| blocks(others).any(|b| a.start() <= b.end() && b.start() <= a.end()))
        };
        overlap(&self.users, &other.users)
            || overlap(&self.groups, &other.groups)
            || (!self.level.is_empty() && parts(&self.level) == parts(&other.level))
    }

    /// The namespaces of other applications that have a user, a group or the level of these.
    fn holders<'a>(&self, application: &str, cluster: &'a [impl Object]) -> Vec<&'a str> {
        let mut names = Vec::new();
        for other in cluster {
            if origin(other) != application
                && Self::read(other).is_some_and(|theirs| self.overlaps(&theirs))
            {
                names.push(name(other));
            }
        }
        names
    }

    /// The annotations that give these ranges to a namespace of a cluster, of which `cluster` has all namespaces. Empty if another
    /// application has any part of them there.
    ///
    /// A test copy may share them with the namespace that it is a copy of: its pods must own the same files.
    pub fn annotations_if_free(&self, cluster: &[impl Object]) -> BTreeMap<String, String> {
        if !self.holders(&self.namespace, cluster).is_empty() {
            return BTreeMap::new();
        }
        let all = self
            .annotations()
            .chain([(COPIED_FROM, self.namespace.as_str())]);
        all.map(|(key, value)| (key.into(), value.into())).collect()
    }
}

/// The namespace whose application a namespace holds: itself, unless it is a copy.
fn origin(namespace: &dyn Object) -> &str {
    match annotation(namespace, COPIED_FROM) {
        "" => name(namespace),
        original => original,
    }
}

/// The IDs in a list of `first/count` or `first-last`.
fn blocks(list: &str) -> impl Iterator<Item = RangeInclusive<i64>> {
    let number = |text: &str| text.trim().parse::<u32>().ok().map(i64::from);
    list.split(',').filter_map(move |block| {
        let (first, rest) = block.split_once(['/', '-'])?;
        let (first, rest) = (number(first)?, number(rest)?);
        let last = if block.contains('/') {
            first + rest - 1
        } else {
            rest
        };
        (first <= last).then_some(first..=last)
    })
}

/// The sensitivity and the categories of an SELinux level, whose order means nothing.
fn parts(level: &str) -> BTreeSet<&str> {
    level.split([':', ',']).map(str::trim).collect()
}

/// Whether an annotation is about a namespace's ranges. Only [`UserRanges::annotations_if_free`] may copy those.
pub fn is_range_key(key: &str) -> bool {
    key.starts_with(PREFIX) || key == COPIED_FROM
}

/// The annotations about ranges for a new namespace that is modelled on another. Without any, OpenShift assigns its own.
pub fn annotations_for_copy(
    model: &dyn Object,
    cluster: &[impl Object],
) -> BTreeMap<String, String> {
    let ranges = UserRanges::read(model);
    ranges.map_or_else(BTreeMap::new, |ranges| ranges.annotations_if_free(cluster))
}

/// The user of a pod of ours that must name one: the `preferred` one if its namespace allows that, else the one that the
/// namespace's other pods get, else `nobody`.
pub fn pod_user(namespace: Option<&UserRanges>, preferred: Option<i64>) -> i64 {
    let allowed = namespace.and_then(|ranges| blocks(&ranges.users).next());
    match (allowed, preferred) {
        (Some(allowed), Some(user)) if allowed.contains(&user) => user,
        (Some(allowed), _) => *allowed.start(),
        (None, user) => user.unwrap_or(NOBODY),
    }
}

/// The PVCs that a pod's containers mount, each with whether the pod's author has set that container's user. Otherwise OpenShift
/// takes one of the namespace's range, and any other cluster that of the image.
pub fn mounts(pod: &Value) -> Vec<(&str, bool)> {
    let spec = &pod["spec"];
    let has_user = |holder: &Value| holder["securityContext"]["runAsUser"].is_number();
    // OpenShift writes its choice into the containers.
    let is_as_written = annotation(pod, ADMITTED_BY).is_empty();
    let mut all = Vec::new();
    for volume in items(&spec["volumes"]) {
        let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() else {
            continue;
        };
        for container in items(&spec["initContainers"]).chain(items(&spec["containers"])) {
            let mut used =
                items(&container["volumeMounts"]).chain(items(&container["volumeDevices"]));
            if used.any(|mount| mount["name"] == volume["name"]) {
                all.push((
                    claim,
                    has_user(spec) || (is_as_written && has_user(container)),
                ));
            }
        }
    }
    all
}

/// For a namespace whose pods mount protected volumes without a set user, if only one of its sites is OpenShift. It is only a
/// doubt: neither an image's user is known, nor whether its program minds the owner of a file.
pub fn other_user(namespace: &str, target: &str, openshift: &str) -> Doubt {
    let problem = Problem::new(
        format!("The pods of namespace {namespace} may not own their files on cluster {target}"),
        format!("only cluster {openshift} replaces the user of their images with its own"),
    );
    let advice = "Set runAsUser in each pod's securityContext to the owner of its files, and let OpenShift admit that user";
    Doubt::new(doubt::Kind::UserRange, namespace, problem.advise(advice))
}

/// A protected namespace on both sites.
pub struct Pair<'a, T> {
    /// The primary cluster.
    pub source: &'a str,
    /// The standby's cluster.
    pub target: &'a str,
    /// The namespace's ranges on the primary.
    pub wanted: &'a UserRanges,
    /// All namespaces of the standby's cluster.
    pub cluster: &'a [T],
    /// Whether a volume of the namespace is protected.
    pub has_volumes: bool,
}

/// What is wrong with the ranges of a standby's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeProblem {
    pub problem: Problem,
    /// Whether the application's pods would not own their files.
    pub prevents_start: bool,
}

impl<T: Object> Pair<'_, T> {
    /// None if nothing is wrong, or the annotation [`ACCEPT`] of the `workload` accepts it.
    pub fn problem(&self, workload: &ObjectMeta) -> Option<RangeProblem> {
        let (source, target, wanted) = (self.source, self.target, self.wanted);
        let namespace = wanted.namespace.as_str();
        // For a cluster without ranges, there is `other_user`.
        let there = UserRanges::read(find(self.cluster, "", namespace)?)?;
        if doubt::names_object(workload, ACCEPTED_KIND, namespace) {
            return None;
        }
        let accept =
            format!("To accept this, add {ACCEPTED_KIND}/{namespace} to the annotation {ACCEPT}");
        let mut pairs = wanted.annotations().filter_map(|(key, value)| {
            let (_, has) = there.annotations().find(|(own, _)| *own == key)?;
            Some((key, value, has))
        });
        let differing = pairs.find(|(key, value, has)| match *key {
            LEVEL => parts(value) != parts(has),
            _ => !blocks(value).eq(blocks(has)),
        });
        if self.has_volumes
            && let Some((key, value, has)) = differing
        {
            // The kubelet changes the group and the level of a volume's files, and never their owner.
            let prevents_start = key == UID_RANGE;
            let fact = if prevents_start {
                format!(
                    "The pods of namespace {namespace} would not own their files on cluster {target}"
                )
            } else {
                format!(
                    "The files of namespace {namespace} would be relabelled on cluster {target}"
                )
            };
            let cause = format!("its {key} is {has} there, and {value} on cluster {source}");
            return Some(RangeProblem {
                problem: self.make_equal(Problem::new(fact, cause).advise(accept)),
                prevents_start,
            });
        }
        let holders = there.holders(namespace, self.cluster);
        if holders.is_empty() {
            return None;
        }
        let problem = Problem::new(
            format!("Namespace {namespace} is not isolated on cluster {target}"),
            format!(
                "it shares its user range or SELinux level with namespace {}",
                words::list(&holders)
            ),
        );
        Some(RangeProblem {
            problem: self.reassign(problem.advise(accept), &holders, ""),
            prevents_start: false,
        })
    }

    /// Adds the command that gives the standby's namespace the source's ranges, without sharing them.
    fn make_equal(&self, problem: Problem) -> Problem {
        let namespace = self.wanted.namespace.as_str();
        let values = self.wanted.annotations();
        let values = values.map(|(key, value)| shell(&format!("{key}={value}")));
        let copy = format!(
            "kubectl --context {} annotate namespace {} --overwrite {}",
            shell(self.target),
            shell(namespace),
            Vec::from_iter(values).join(" ")
        );
        let holders = self.wanted.holders(namespace, self.cluster);
        if holders.is_empty() {
            return problem.run(copy);
        }
        let taken = format!(
            "Namespace {} has the source's range or SELinux level there",
            words::list(&holders)
        );
        self.reassign(problem.advise(taken), &holders, &format!(" && {copy}"))
    }

    /// Adds the command after which OpenShift assigns new ranges to the `holders`, followed by `then`.
    fn reassign(&self, problem: Problem, holders: &[&str], then: &str) -> Problem {
        let kubectl = format!("kubectl --context {}", shell(self.target));
        if holders.iter().copied().any(is_of_platform) {
            let advice = format!(
                "OpenShift's own namespaces must keep their ranges, so give namespace {} ranges that are free on both sites, and change the owner of its files",
                self.wanted.namespace
            );
            let list = format!("{kubectl} get namespaces -o yaml | grep -F {PREFIX}");
            return problem.advise(advice).run(list);
        }
        let warning = format!(
            "The command gives namespace {} a new range: you must then restart its pods, and change the owner of its files",
            words::list(holders)
        );
        let names = Vec::from_iter(holders.iter().copied().map(shell)).join(" ");
        problem.advise(warning).run(format!(
            "{kubectl} annotate namespace {names} {UID_RANGE}- {GROUPS}- {LEVEL}-{then}"
        ))
    }
}

fn is_of_platform(namespace: &str) -> bool {
    matches!(namespace, "default" | "openshift")
        || namespace.starts_with("openshift-")
        || namespace.starts_with("kube-")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn namespace(name: &str, users: &str, level: &str) -> Value {
        let annotations = json!({UID_RANGE: users, GROUPS: users, LEVEL: level});
        json!({"metadata": {"name": name, "annotations": annotations}})
    }

    fn shop() -> Value {
        namespace("shop", "5000/100", "s0:c2,c1")
    }

    fn problem(cluster: &[Value], has_volumes: bool, accepted: &str) -> Option<RangeProblem> {
        let pair = Pair {
            source: "east",
            target: "west",
            wanted: &UserRanges::read(&shop()).unwrap(),
            cluster,
            has_volumes,
        };
        pair.problem(&ObjectMeta {
            annotations: Some([(ACCEPT.into(), accepted.into())].into()),
            ..ObjectMeta::default()
        })
    }

    #[test]
    fn a_pod_gets_a_user_that_its_namespace_allows() {
        for (range, preferred, user) in [
            ("", None, 65534),
            ("", Some(999), 999),
            ("no range", None, 65534),
            ("5000/0", None, 65534),
            ("5000/100", None, 5000),
            ("5000/100", Some(65534), 5000),
            ("5000/100", Some(5099), 5099),
            ("5000/100", Some(5100), 5000),
            ("5000-5100", Some(5100), 5100),
        ] {
            let ranges = UserRanges::read(&namespace("shop", range, ""));
            assert_eq!(pod_user(ranges.as_ref(), preferred), user, "{range}");
        }
    }

    #[test]
    fn a_user_is_set_only_by_the_author_of_a_pod_and_matters_only_where_a_pvc_is_mounted() {
        let user = json!({"runAsUser": 26});
        for (of_pod, of_container, scc, is_set) in [
            (&Value::Null, &Value::Null, "", false),
            (&Value::Null, &user, "", true),
            (&Value::Null, &user, "restricted-v2", false),
            (&user, &Value::Null, "nonroot-v2", true),
        ] {
            let pod = json!({"metadata": {"annotations": {ADMITTED_BY: scc}}, "spec": {
                "securityContext": of_pod,
                "volumes": [{"name": "a", "persistentVolumeClaim": {"claimName": "data"}}, {"name": "b"}],
                "containers": [
                    {"securityContext": of_container, "volumeMounts": [{"name": "a"}]},
                    {"volumeMounts": [{"name": "b"}]},
                ],
            }});
            assert_eq!(mounts(&pod), [("data", is_set)], "{pod}");
        }
    }

    #[test]
    fn ranges_are_copied_unless_another_application_has_a_part_of_them() {
        let mut copy = namespace("shop-drill", "5000/100", "s0:c2,c1");
        copy["metadata"]["annotations"][COPIED_FROM] = json!("shop");
        let mut same_groups = namespace("other", "7000/100", "s0:c3,c1");
        same_groups["metadata"]["annotations"][GROUPS] = json!("7000/100,5050/1");
        for (other, is_free) in [
            (namespace("other", "5100/100", "s0:c3,c1"), true),
            (shop(), true),
            (copy, true),
            (namespace("other", "5099/100", "s0:c3,c1"), false),
            (namespace("other", "7000/100", "s0:c1,c2"), false),
            (same_groups, false),
        ] {
            let copied = annotations_for_copy(&shop(), std::slice::from_ref(&other));
            assert_eq!(copied.len(), if is_free { 4 } else { 0 }, "{other}");
        }
    }

    #[test]
    fn other_users_are_named_with_the_command_if_there_are_volumes() {
        let mut west = vec![namespace("shop", "7000/100", "s0:c3,c1")];
        let found = problem(&west, true, "*").unwrap();
        assert!(found.prevents_start);
        let copy = found.problem.command.unwrap();
        assert!(copy.starts_with("kubectl --context west annotate namespace shop --overwrite "));
        assert!(copy.contains("uid-range=5000/100") && copy.contains("mcs=s0:c2,c1"));
        assert_eq!(problem(&west, false, ""), None);
        assert_eq!(problem(&west, true, "UserRange/shop"), None);

        west.push(namespace("other", "5000/100", "s0:c2,c1"));
        assert_eq!(
            problem(&west, true, "").unwrap().problem.command.unwrap(),
            format!(
                "kubectl --context west annotate namespace other {UID_RANGE}- {GROUPS}- {LEVEL}- && {copy}"
            )
        );
    }

    #[test]
    fn no_command_takes_the_range_of_openshifts_own_namespace() {
        let platform = namespace("openshift-monitoring", "5000/100", "s0:c2,c1");
        for own in [shop(), namespace("shop", "7000/100", "s0:c3,c1")] {
            let found = problem(&[own, platform.clone()], true, "").unwrap();
            assert!(!found.problem.command.unwrap().contains("annotate"));
        }
    }

    #[test]
    fn a_sharing_or_another_level_is_named_and_prevents_no_start() {
        assert_eq!(problem(&[shop()], true, ""), None);
        assert_eq!(problem(&[namespace("shop", "", "")], true, ""), None);
        for (west, words) in [
            (
                vec![shop(), namespace("late", "5000/100", "s0:c2,c1")],
                "with namespace late",
            ),
            (
                vec![namespace("shop", "5000-5099", "s0:c3,c1")],
                "mcs is s0:c3,c1 there",
            ),
        ] {
            let found = problem(&west, true, "").unwrap();
            assert!(!found.prevents_start);
            assert!(found.problem.to_string().contains(words), "{found:?}");
        }
    }
}
