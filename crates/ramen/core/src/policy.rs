//! Whether a DRPolicy can be used, and its peer classes. What an unreachable cluster had stays as it was: a policy must not
//! change its nature in the disaster that it is there for. It covers either shared or replicated storage; clusters that have
//! both get a policy for each.

use farshore_common::meta;
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Problem, Seen, words};
use farshore_ramen_api::conditions::VALIDATED;
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::policy::{DRPolicyStatus, DrType, PeerClass, PeerClasses};
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use jiff::Timestamp;

use super::peer_classes::{self, Classes, Wanted};
use super::report::Report;

/// One cluster of the policy.
#[derive(Clone, Debug)]
pub struct Side {
    /// Its name.
    pub name: String,
    /// Its DRCluster.
    pub cluster: Option<DRCluster>,
    /// Its classes; Absent until it has named them.
    pub classes: Seen<Classes>,
}

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The policy.
    pub policy: DRPolicy,
    /// Its clusters.
    pub sides: Vec<Side>,
    /// All policies.
    pub policies: Vec<DRPolicy>,
    /// The DRPCs that name it, as `namespace/name`; read if it [`needs_users`].
    pub users: Vec<String>,
}

/// Whether the decision depends on the policy's DRPCs.
pub fn needs_users(policy: &DRPolicy) -> bool {
    policy.metadata.deletion_timestamp.is_some()
        || (is_metro(policy.status.as_ref()) && !policy.spec.scheduling_interval.is_empty())
}

/// The one of these policies that a DRPC names.
pub fn policy_of<'a>(drpc: &DRPlacementControl, all: &'a [DRPolicy]) -> Option<&'a DRPolicy> {
    meta::named(all, drpc.spec.dr_policy_ref.name.as_deref()?)
}

/// Clause for a cluster that could not be read. One that responds is not called unreachable.
pub(super) fn unreadable(cluster: &str, why: &Cause) -> String {
    match why.kind {
        CauseKind::Other => format!("cluster {cluster} cannot be read ({why})"),
        _ => words::unavailable(cluster, why),
    }
}

fn is_metro(status: Option<&DRPolicyStatus>) -> bool {
    status.is_some_and(|status| status.dr_type == Some(DrType::Metro))
}

/// The policy's status.
pub fn decide(o: &Observed, now: Timestamp) -> DRPolicyStatus {
    let mut status = o.policy.status.clone().unwrap_or_default();
    let known = [status.sync.take(), status.async_.take()].into_iter();
    let known = known.flatten().flat_map(|known| known.peer_classes);
    let (shared, replicated): (Vec<_>, Vec<_>) = found(o)
        .unwrap_or_else(|| known.collect())
        .into_iter()
        .partition(|class| class.storage_id.len() == 1);
    status.dr_type = dr_type(o, status.dr_type, &shared, &replicated);
    let some = |peer_classes: Vec<PeerClass>| {
        (!peer_classes.is_empty()).then_some(PeerClasses { peer_classes })
    };
    let (left_out, other) = if is_metro(Some(&status)) {
        (status.sync, status.peer_classes) = (some(shared), Vec::new());
        (replicated, "replicated")
    } else {
        (status.peer_classes, status.async_) = (replicated.clone(), some(replicated));
        (shared, "shared")
    };
    let mut report = Report::new(&status.conditions, o.policy.metadata.generation, now);
    match fault(o, &status) {
        None if left_out.is_empty() => {
            report.set(VALIDATED, true, "Succeeded", "drpolicy validated")
        }
        None => {
            let classes = words::list_by(&left_out, |class| class.storage_class_name.clone());
            let message = format!(
                "drpolicy validated. It does not cover the {other} StorageClass {classes}: shared storage needs a policy with an empty schedulingInterval, and replicated storage another."
            );
            report.set(VALIDATED, true, "Succeeded", message);
        }
        Some((reason, message)) => report.set(VALIDATED, false, reason, message),
    }
    report.unsupported(&crate::report::ignored_in(&o.policy));
    DRPolicyStatus {
        conditions: report.conditions,
        ..status
    }
}

/// An interval asks for replicated storage. Where there is none it is also accepted for shared storage, and such a policy
/// stays Metro under its applications.
fn dr_type(
    o: &Observed,
    was: Option<DrType>,
    shared: &[PeerClass],
    replicated: &[PeerClass],
) -> Option<DrType> {
    if shared.is_empty() {
        return (!replicated.is_empty()).then_some(DrType::Regional);
    }
    // Snapshot classes fit any interval, but nothing could copy snapshots at `0m`.
    let scheduled = o.policy.spec.interval() != UNSCHEDULED;
    let counts =
        |class: &PeerClass| scheduled || class.offloaded || !class.replication_id.is_empty();
    Some(match was {
        Some(DrType::Regional) => DrType::Regional,
        Some(DrType::Metro) if !o.users.is_empty() => DrType::Metro,
        _ if replicated.iter().any(counts) => DrType::Regional,
        _ => DrType::Metro,
    })
}

fn wanted<'a>(policy: &'a DRPolicy, interval: &'a str) -> Wanted<'a> {
    Wanted {
        interval,
        selector: &policy.spec.replication_class_selector,
    }
}

fn found(o: &Observed) -> Option<Vec<PeerClass>> {
    let [a, b] = &o.sides[..] else { return None };
    fn known(side: &Side) -> Option<(&str, &Classes)> {
        Some((
            &side.cluster.as_ref()?.status.as_ref()?.cluster_id,
            side.classes.present()?,
        ))
    }
    Some(peer_classes::find(
        [known(a)?, known(b)?],
        wanted(&o.policy, &o.policy.spec.interval()),
    ))
}

fn fault(o: &Observed, status: &DRPolicyStatus) -> Option<(&'static str, String)> {
    let spec = &o.policy.spec;
    if o.policy.metadata.deletion_timestamp.is_some() {
        let users = words::list(&o.users);
        return Some((
            "DeletionBlocked",
            format!(
                "this drpolicy is referenced in existing drpc resource name '{users}'. Delete them first."
            ),
        ));
    }
    if spec.dr_clusters.first() == spec.dr_clusters.last() {
        return Some((
            "ValidationFailed",
            "spec.drClusters lists one cluster twice. Recreate the policy.".into(),
        ));
    }
    if let Some(side) = o.sides.iter().find(|side| side.cluster.is_none()) {
        return Some((
            "DRClusterNotFound",
            format!(
                "DRCluster {} in spec.drClusters does not exist. Create it.",
                side.name
            ),
        ));
    }
    let invalid = |side: &Side| match side.cluster.as_ref()?.condition(VALIDATED) {
        Some(validated) if validated.status == "True" => None,
        Some(validated) => Some(format!("{} reports {}", side.name, validated.reason)),
        None => Some(format!("{} has no status yet", side.name)),
    };
    if let Some(causes) = o.sides.iter().map(invalid).collect::<Option<Vec<_>>>() {
        let names = spec.dr_clusters.iter().map(|name| shell(name));
        let problem =
            Problem::new("Neither DRCluster is Validated", causes.join(", and ")).run(format!(
                "kubectl describe drcluster {}",
                Vec::from_iter(names).join(" ")
            ));
        return Some(("DRClustersUnavailable", problem.into()));
    }
    if status.sync.is_none() && status.async_.is_none() {
        let problem = Problem::new("No peer class was found", why_none(o))
            .advise("Check the classes on each cluster")
            .run("kubectl get drclusterconfig -o yaml");
        return Some(("ValidationFailed", problem.into()));
    }
    let older = o.policies.iter().find(|other| {
        let shared = other
            .spec
            .dr_clusters
            .iter()
            .any(|cluster| spec.dr_clusters.contains(cluster));
        is_metro(Some(status))
            && is_metro(other.status.as_ref())
            && shared
            && crate::is_older(&other.metadata, &o.policy.metadata)
    })?;
    let older = meta::name(&older.metadata);
    Some((
        "DRPolicyConflictFound",
        format!(
            "Metro policy {older} already includes one of these clusters, and fencing would affect both policies. Use {older}."
        ),
    ))
}

fn why_none(o: &Observed) -> String {
    let mut clusters = Vec::new();
    for Side { name, classes, .. } in &o.sides {
        match classes {
            Seen::Present(classes) => clusters.push((name.as_str(), classes)),
            Seen::Absent => return format!("cluster {name} has not reported its classes yet"),
            Seen::Unknown(why) => return unreadable(name, why),
        }
    }
    match clusters[..] {
        [a, b] => peer_classes::why_none([a, b], wanted(&o.policy, &o.policy.spec.interval())),
        _ => "spec.drClusters must list two clusters".into(),
    }
}

/// An interval such as `5m`, in seconds.
pub fn interval_seconds(interval: &str) -> Option<i64> {
    Some(
        farshore_common::time::signed_duration(interval)
            .ok()?
            .as_secs(),
    )
}

#[cfg(test)]
mod tests {
    use farshore_ramen_api::meta::labels::{REPLICATION_ID, STORAGE_ID};
    use serde_json::{Value, json};

    use super::*;

    /// A cluster with some of the classes `shared`, `mirrored` (every 5m) and `local` (snapshots only).
    fn side(name: &str, has: &str) -> Side {
        let class = |class: &str, id: &str| {
            json!({
                "metadata": {"name": class, "labels": {STORAGE_ID: id, REPLICATION_ID: "r"}}, "provisioner": class,
                "spec": {"provisioner": class, "parameters": {"schedulingInterval": "5m"}},
            })
        };
        let own = |of: &str| class(of, &format!("{name}-{of}"));
        let mut storage = vec![class("shared", "s"), own("mirrored"), own("local")];
        storage.retain(|class| has.contains(farshore_common::object::name(class)));
        let valid = json!({"type": VALIDATED, "status": "True", "reason": "Succeeded", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let cluster = json!({"metadata": {"name": name}, "spec": {"s3ProfileName": "s3"}, "status": {"clusterID": name, "conditions": [valid]}});
        Side {
            name: name.into(),
            cluster: serde_json::from_value(cluster).unwrap(),
            classes: Seen::Present(Classes {
                storage,
                replication: vec![own("mirrored")],
                snapshot: vec![own("local")],
                ..Classes::default()
            }),
        }
    }

    fn observed(interval: &str, has: &str, status: Value) -> Observed {
        let spec = json!({"drClusters": ["east", "west"], "schedulingInterval": interval});
        let policy = json!({"metadata": {"name": "p"}, "spec": spec, "status": status});
        Observed {
            policy: serde_json::from_value(policy).unwrap(),
            sides: vec![side("east", has), side("west", has)],
            policies: Vec::new(),
            users: Vec::new(),
        }
    }

    fn outcome(o: &Observed) -> String {
        let status = decide(o, Timestamp::UNIX_EPOCH);
        let classes = status
            .sync
            .iter()
            .chain(&status.async_)
            .flat_map(|all| &all.peer_classes);
        let mut words = vec![
            status.conditions[0].status.as_str(),
            status.dr_type.map_or("-", DrType::as_str),
        ];
        words.extend(classes.map(|class| class.storage_class_name.as_str()));
        words.join(" ")
    }

    #[test]
    fn a_policy_has_the_classes_of_one_type() {
        for (interval, has, was, used, expected) in [
            ("", "shared mirrored", None, false, "True Metro shared"),
            (
                "5m",
                "shared mirrored",
                None,
                false,
                "True Regional mirrored",
            ),
            ("5m", "shared", None, false, "True Metro shared"),
            (
                "0m",
                "shared mirrored local",
                None,
                false,
                "True Metro shared",
            ),
            (
                "5m",
                "shared mirrored",
                Some("Metro"),
                true,
                "True Metro shared",
            ),
            (
                "5m",
                "shared mirrored",
                Some("Metro"),
                false,
                "True Regional mirrored",
            ),
            ("5m", "shared", Some("Regional"), false, "False Regional"),
            ("", "mirrored", None, false, "False -"),
        ] {
            let mut o = observed(interval, has, json!({"drType": was}));
            o.users.extend(used.then(|| "shop/shop".into()));
            assert_eq!(outcome(&o), expected, "{interval} {has} {was:?} {used}");
        }
    }

    #[test]
    fn a_policy_of_ramendr_gets_its_type_while_a_cluster_is_lost() {
        let classes = json!({"peerClasses": [{"storageClassName": "shared", "storageID": ["s"]}]});
        let mut o = observed("0m", "", json!({"sync": classes, "async": {}}));
        o.sides[0].classes = Seen::Unknown("timed out".into());
        assert_eq!(outcome(&o), "True Metro shared");
    }

    #[test]
    fn a_policy_without_peer_classes_names_the_class_and_what_it_lacks() {
        let message = |o: &Observed| {
            decide(o, Timestamp::UNIX_EPOCH)
                .conditions
                .remove(0)
                .message
        };
        let mut one_sided = observed("5m", "mirrored", Value::Null);
        one_sided.sides[1] = side("west", "local");
        for (o, words) in [
            (
                observed("5m", "", Value::Null),
                "cluster east has no StorageClass with the label",
            ),
            (
                observed("", "mirrored", Value::Null),
                "StorageClass mirrored has a different storageid",
            ),
            (
                observed("7m", "mirrored", Value::Null),
                "mirrored on east has no VolumeReplicationClass with its provisioner and storageid, and schedulingInterval \"7m\"",
            ),
            (
                observed("7m", "mirrored", Value::Null),
                "no VolumeSnapshotClass with its storageid on east",
            ),
            (one_sided, "StorageClass mirrored is missing on west"),
        ] {
            assert!(message(&o).contains(words), "{}", message(&o));
        }
    }

    #[test]
    fn an_interval_is_compared_in_the_form_of_replication_classes() {
        let with = |interval| observed(interval, "mirrored", Value::Null);
        assert_eq!(outcome(&with("5m0s")), "True Regional mirrored");
        assert_eq!(
            ["", "60m", "0s", "1h30m", "1 h", "2w"].map(|it| with(it).policy.spec.interval()),
            ["", "60m", "0m", "90m", "1h", "14d"]
        );
    }
}
