//! What the application has on its source that the standby's own objects do not show. It is kept on the hub, so that a
//! forced failover can warn without the source and without the object store. It holds names only.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::helm::Releases;
use farshore_common::needs::{Api, UsedFields, problems, role_of};
use farshore_common::object::{
    Object, find, items, label, matches, name, namespace, owners, path, text,
};
use farshore_common::pod::Reference;
use farshore_common::projection::Claim;
use farshore_common::service::{chosen_ports, node_ports};
use farshore_common::users::UserRanges;
use farshore_common::{Cause, ObjectRef, Problem, words};
use farshore_testudo_api::app_restore::{AppRestoreSpec, Volume};
use farshore_testudo_api::instance::DisasterInstance;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::skipped::Skipped;
use super::{Objects, Observed, Report, Severity, Standby, is_restoring};
use crate::app_restore::{Contents, Plan, takes, takes_resource};
use crate::kinds;

/// Velero leaves out what has this label.
const EXCLUDED: &str = "velero.io/exclude-from-backup";

/// The record. Each part is absent until it could be read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Needs {
    /// The primary cluster that it describes.
    pub cluster: String,
    pub source: Option<SourceNeeds>,
    pub backup: Option<BackupNeeds>,
    pub skipped: Skipped,
    pub comparison: super::objects::Comparison,
}

/// What was read from the source.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceNeeds {
    /// The last runs of the syncs when it was read.
    pub runs: String,
    pub bindings: Vec<Binding>,
    /// The references that the source lacks too.
    pub dangling: BTreeSet<String>,
    /// Its objects that refer to others. The standby may keep some that were deleted since.
    pub referrers: BTreeSet<String>,
    /// The Ingresses whose class is among these. Their controller may need no IngressClass.
    pub classless: BTreeSet<String>,
    /// The PVCs that a data sync copies, as references.
    pub claims: BTreeSet<String>,
    /// A sentence for each pod or controller that a failover does not stop.
    pub unheld: Vec<String>,
    /// The custom resources among them, which no failover or drill starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unheld_owners: Vec<String>,
    /// The DaemonSets that have no node there either.
    pub idle: BTreeSet<String>,
    /// The kinds of automation that a failover may not hold there.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unholdable: BTreeSet<String>,
    /// The ranges of those of its namespaces that have any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub user_ranges: Vec<UserRanges>,
    /// Whether its cluster is OpenShift. None if that was not read.
    pub is_openshift: Option<bool>,
    pub denied: Denied,
}

/// What a cluster's credential may not do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Denied {
    /// Such as `list rolebindings`.
    pub permissions: BTreeSet<String>,
    /// The command that grants them depends on it.
    pub velero_namespace: String,
}

/// A RoleBinding or ClusterRoleBinding that names the application's ServiceAccounts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Binding {
    /// Empty for a ClusterRoleBinding.
    pub namespace: String,
    pub name: String,
    pub role_kind: String,
    pub role: String,
    /// Those of its subjects that are the application's, as user or group names.
    pub subjects: BTreeSet<String>,
    /// Whether a resource sync copies it.
    pub synced: bool,
    /// Whether a workload's pods run as one of the subjects.
    pub used: bool,
}

/// What the last resource sync tried to restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupNeeds {
    /// Its AppRestore.
    pub restore: String,
    pub apis: BTreeSet<Api>,
    /// The fields that its custom resources use.
    #[serde(skip_serializing_if = "UsedFields::is_empty")]
    pub fields: UsedFields,
    /// The resources of which it takes any object.
    pub resources: BTreeSet<String>,
    /// The Helm releases whose records it lacks.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unrecorded: BTreeSet<String>,
    /// The fixed node ports of each Service, by `namespace/name`.
    pub services: BTreeMap<String, BTreeSet<i64>>,
}

impl SourceNeeds {
    /// `bindings` are all of the cluster. `volumes` are those of the last data sync.
    pub fn of(
        instance: &DisasterInstance,
        objects: &Objects,
        bindings: &[Value],
        volumes: &[Volume],
    ) -> Self {
        let spec = &instance.spec;
        let selector = spec.label_selector.as_ref();
        let is_synced = |object: &dyn Object| {
            spec.namespaces.iter().any(|own| own == namespace(object))
                && label(object, EXCLUDED) != "true"
                && selector.is_none_or(|selector| matches(selector, object))
        };
        let used: BTreeSet<_> = (objects.launches.iter())
            .map(|launch| {
                let pod = launch.pod();
                let account = pod["spec"]["serviceAccountName"].as_str();
                account_name(launch.namespace(), account.unwrap_or("default"))
            })
            .collect();
        let is_ours = |subject: &String| {
            spec.namespaces.iter().any(|namespace| {
                *subject == group_name(namespace)
                    || (subject.starts_with(&account_name(namespace, ""))
                        && (selector.is_none() || used.contains(subject)))
            })
        };
        let bindings = bindings.iter().map(|binding| Binding {
            namespace: namespace(binding).into(),
            name: name(binding).into(),
            role_kind: text(&binding["roleRef"]["kind"]).into(),
            role: text(&binding["roleRef"]["name"]).into(),
            subjects: subjects(binding).filter(is_ours).collect(),
            synced: is_synced(binding),
            used: subjects(binding).any(|subject| {
                used.contains(&subject)
                    || spec.namespaces.iter().any(|own| subject == group_name(own))
            }),
        });
        // Velero takes a selected pod's PVCs whatever their labels are.
        let was_copied = |claim: &Claim| {
            let is_it = |v: &Volume| v.namespace == namespace(claim) && v.pvc == name(claim);
            volumes.iter().any(|v| is_it(v) && v.state.is_carried())
        };
        let claims = objects
            .claims
            .iter()
            .filter(|c| is_synced(c) || was_copied(c));
        let idle = objects.launches.iter().filter(|launch| {
            launch.kind() == "DaemonSet"
                && launch.object["status"]["desiredNumberScheduled"].as_i64() < Some(1)
        });
        Self {
            bindings: bindings.filter(|b| !b.subjects.is_empty()).collect(),
            claims: claims
                .map(|c| {
                    Reference::new(kinds::PERSISTENT_VOLUME_CLAIM, namespace(c), name(c))
                        .to_string()
                })
                .collect(),
            idle: idle.map(|launch| launch.reference().to_string()).collect(),
            ..Self::default()
        }
    }

    /// Notes the references of the source's objects, of which `absent` do not exist there.
    pub fn note_absent(&mut self, objects: &Objects, absent: &BTreeSet<Reference>) {
        self.dangling = absent.iter().map(ToString::to_string).collect();
        for (reference, (_, users)) in objects.users().0 {
            self.referrers.extend(users.iter().cloned());
            if reference.kind == kinds::INGRESS_CLASS && absent.contains(&reference) {
                self.classless.extend(users);
            }
        }
    }

    /// Whether it need not be read again: no sync has ended since, and it names nothing that you may have fixed.
    pub fn is_current(&self, runs: &str) -> bool {
        self.runs == runs && self.unheld.is_empty() && self.denied.permissions.is_empty()
    }

    /// The roles of its bindings.
    pub fn roles(&self) -> impl Iterator<Item = Reference> {
        self.bindings.iter().map(Binding::role)
    }
}

impl Binding {
    fn role(&self) -> Reference {
        role_of(&self.role_kind, &self.namespace, &self.role)
    }

    pub(super) fn reference(&self) -> Reference {
        let kind = match self.namespace.as_str() {
            "" => kinds::CLUSTER_ROLE_BINDING,
            _ => kinds::ROLE_BINDING,
        };
        Reference::new(kind, &self.namespace, &self.name)
    }

    /// The standby may grant the same role under another name, or another role under this name: both are your choice.
    fn is_granted(&self, subject: &str, there: &[Value]) -> bool {
        let account = subject.strip_prefix("system:serviceaccount:");
        let group = account.and_then(|account| Some(group_name(account.split_once(':')?.0)));
        there.iter().any(|other| {
            let role = &other["roleRef"];
            namespace(other) == self.namespace
                && (name(other) == self.name
                    || (role["kind"] == self.role_kind && role["name"] == self.role))
                && subjects(other).any(|granted| granted == subject || Some(granted) == group)
        })
    }
}

fn account_name(namespace: &str, name: &str) -> String {
    format!("system:serviceaccount:{namespace}:{name}")
}

fn group_name(namespace: &str) -> String {
    format!("system:serviceaccounts:{namespace}")
}

fn subjects(binding: &Value) -> impl Iterator<Item = String> {
    items(&binding["subjects"]).map(|subject| match text(&subject["kind"]) {
        "ServiceAccount" => {
            let home = subject["namespace"].as_str().unwrap_or(namespace(binding));
            account_name(home, text(&subject["name"]))
        }
        _ => text(&subject["name"]).into(),
    })
}

impl BackupNeeds {
    /// What an AppRestore takes from a backup.
    pub fn of(restore: &str, spec: &AppRestoreSpec, contents: Contents) -> Self {
        let plan = Plan::of(spec, contents);
        let mut apis = BTreeSet::new();
        for (plural, group) in &plan.extensions {
            let objects = plan.contents.resource(&format!("{plural}.{group}"));
            // An owned one is generated, often by an add-on that only the source has.
            let own = objects.iter().filter(|object| owners(object).is_empty());
            apis.extend(own.filter_map(|object| Api::of(plural, object)));
        }
        let (mut releases, mut resources) = (Releases::default(), BTreeSet::new());
        let mut fields = UsedFields::default();
        for (resource, object) in plan.contents.all() {
            if takes_resource(&spec.template, &resource, object) {
                releases.add(object);
                if owners(object).is_empty() {
                    fields.add(&resource, object);
                }
                resources.insert(resource);
            }
        }
        // A Service with an owner is that controller's to create.
        let services = plan.contents.of(kinds::SERVICE).iter().filter(|service| {
            takes(&spec.template, kinds::SERVICE, service) && owners(service).is_empty()
        });
        Self {
            restore: restore.into(),
            apis,
            fields: fields.shortened(),
            resources,
            unrecorded: releases.unrecorded(),
            services: services.map(|s| (path(s), chosen_ports(s))).collect(),
        }
    }

    /// Its Services that are not among these, with their node ports.
    pub fn missing<'a>(
        &'a self,
        there: &'a [Value],
    ) -> impl Iterator<Item = (&'a String, &'a BTreeSet<i64>)> {
        self.services.iter().filter(|(service, _)| {
            let (namespace, name) = service.split_once('/').unwrap_or_default();
            find(there, namespace, name).is_none()
        })
    }
}

pub(super) fn judge(seen: &Observed, standby: &Standby, report: &mut Report) {
    for api in &standby.unserved {
        let problem = problems::unserved(seen.target, api);
        report.add(Severity::Missing, problem.advise("Then sync"));
    }
    if let Some(backup) = &seen.needs.backup {
        // Without a selector, the source has no records either, or you have excluded them.
        if seen.instance.spec.label_selector.is_some() {
            for release in &backup.unrecorded {
                report.add(
                    Severity::LeftOut,
                    problems::unrecorded(seen.source, release),
                );
            }
        }
        for (service, ports) in backup.missing(&standby.services) {
            judge_service(seen, standby, service, ports, report);
        }
    }
    // The source's bindings may be from after the point that the standby holds.
    let source = (seen.needs.source.as_ref()).filter(|_| !seen.resources.has_gone_back());
    if let Some((source, there)) = source.zip(standby.bindings.as_ref()) {
        for binding in &source.bindings {
            // A binding of a role that does not exist grants nothing.
            if !source.dangling.contains(&binding.role().to_string()) {
                judge_binding(seen, standby, binding, there, report);
            }
        }
    }
}

fn judge_service(
    seen: &Observed,
    standby: &Standby,
    service: &str,
    ports: &BTreeSet<i64>,
    report: &mut Report,
) {
    let fact = format!("Cluster {} lacks Service {service}", seen.target);
    let taken = standby
        .services
        .iter()
        .find_map(|other| Some((other, node_ports(other).find(|port| ports.contains(port))?)));
    if let Some((other, port)) = taken {
        let holder = ObjectRef::new("Service", namespace(other), name(other)).on(seen.target);
        let problem = Problem::new(
            fact,
            Cause::of(holder, format_args!("has its node port {port}")),
        )
        .advise("Change the port of one of them, then sync");
        report.add(Severity::Missing, problem);
    } else {
        report.unsettled |= is_restoring(seen.resources);
        let problem = Problem::new(fact, "it is in the last backup");
        report.add(Severity::Restorable, seen.sync_again(problem));
    }
}

fn judge_binding(
    seen: &Observed,
    standby: &Standby,
    binding: &Binding,
    there: &[Value],
    report: &mut Report,
) {
    let (reference, role, target) = (binding.reference(), binding.role(), seen.target);
    let lacks = if binding.used {
        Severity::Missing
    } else {
        Severity::Differs
    };
    let same = find(there, &binding.namespace, &binding.name);
    let has_other_role = same.is_some_and(|same| same["roleRef"]["name"] != binding.role);
    // The roles of synced bindings are among the references of the standby's own objects.
    if standby.absent.contains(&role) && !has_other_role && !binding.synced {
        let user = reference.to_string();
        report.add(lacks, problems::lacks(seen.source, target, &role, &user));
    }
    let lacking: Vec<_> = (binding.subjects.iter())
        .filter(|subject| !binding.is_granted(subject, there))
        .collect();
    if lacking.is_empty() {
        return;
    }
    let cause = format!(
        "it grants {role} to {} on {}",
        words::list(&lacking),
        seen.source
    );
    let problem = match same {
        None => Problem::new(format!("Cluster {target} lacks {reference}"), cause)
            .run(problems::copy_command(seen.source, target, &reference)),
        Some(_) => {
            let object =
                ObjectRef::new(reference.kind.kind, &binding.namespace, &binding.name).on(target);
            Problem::new(
                format!("{object} lacks a subject"),
                Cause::from(cause).about(object),
            )
            .advise("Add the subject there")
        }
    };
    if binding.synced {
        report.unsettled |= is_restoring(seen.resources);
        report.add(
            Severity::Restorable.max(lacks),
            problem.advise("The next sync restores it, unless the instance's filters leave it out"),
        );
    } else {
        report.add(lacks, problem.advise("Syncs do not copy it"));
    }
}
