//! The first version of a recovery plan: a step for each workload that is active on a cluster.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{meta, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{
    DEFAULT_TIMEOUT_SECONDS, Mode, ObjectRef, RecoveryPlanSpec, SecretRef, Site, Step,
};
use farshore_plan_core::validate;
use farshore_testudo_api::{DisasterGroup, DisasterInstance};

use crate::board::objects::id;
use crate::board::plans::covered;
use crate::board::rows::Subject;
use crate::board::{Board, Health, HubObjects};

/// A step's name has at most 63 characters. This leaves room for the number that makes it unique.
const LONGEST_STEM: usize = 56;

/// What the user asks for.
#[derive(Clone, Copy)]
pub struct NewPlan<'a> {
    pub from: &'a str,
    /// None for the standby that all workloads share.
    pub to: Option<&'a str>,
    /// Whether each site gets the Secret of its name, with which the operator keeps a copy there.
    pub copied: bool,
}

/// A valid plan.
pub struct Draft {
    pub spec: RecoveryPlanSpec,
    /// Each warning, with the ids of the workloads that it is about.
    pub warnings: BTreeMap<String, Vec<String>>,
}

impl NewPlan<'_> {
    /// The plan, or why there is none. No step depends on another, because only the user knows that order.
    pub fn draft(self, objects: &HubObjects, board: &Board) -> Result<Draft, String> {
        let to = self.target(board)?;
        let plans = objects.all::<RecoveryPlan>();
        let plans = Vec::from_iter(plans.map(|it| (it, covered(objects, it, Mode::Unplanned))));
        let mut warnings = BTreeMap::<String, Vec<String>>::new();
        let mut chosen = BTreeSet::new();
        for subject in board.subjects() {
            let mut warn = |why: String| warnings.entry(why).or_default().push(subject.id.clone());
            let Some(active) = subject.active_cluster.as_deref() else {
                let advice = "Create the plan once it is protected, or add it later";
                warn(format!(
                    "Left out: no active cluster is reported yet. {advice}."
                ));
                continue;
            };
            if active != self.from {
                continue;
            }
            if board.vms.iter().any(|vm| vm.subject.id == subject.id) {
                warn("Left out: a VM fails over only with a group.".into());
                continue;
            }
            if subject.standby_cluster.as_deref() != Some(to) {
                warn(format!("Left out: the standby is not {to}."));
                continue;
            }
            // It stays in the plan, which would otherwise be Ready and yet leave it behind.
            if subject.verdict.health != Health::Ok {
                let state = &subject.verdict.state;
                warn(format!(
                    "The plan may not be Ready while the state is {state}."
                ));
            }
            for (plan, _) in plans.iter().filter(|(_, ids)| ids.contains(&subject.id)) {
                warn(format!("Also in plan/{}.", meta::path(&plan.metadata)));
            }
            chosen.insert(subject.id.clone());
        }
        let spec = RecoveryPlanSpec {
            automatic: false,
            primary: self.site(self.from),
            recovery: self.site(to),
            steps: steps(objects, board, chosen),
            test: None,
        };
        if spec.steps.is_empty() {
            return Err(format!(
                "no group of VMs, instance or application on {} has its standby on {to}",
                self.from
            ));
        }
        validate::plan(&spec).map_err(|why| format!("the plan would be invalid: {why}"))?;
        Ok(Draft { spec, warnings })
    }

    fn target<'a>(&'a self, board: &'a Board) -> Result<&'a str, String> {
        if let Some(to) = self.to {
            return Ok(to);
        }
        let (from, mut standbys) = (self.from, BTreeSet::new());
        for subject in board.subjects() {
            if subject.active_cluster.as_deref() == Some(from) {
                standbys.extend(subject.standby_cluster.as_deref());
            }
        }
        let standbys: Vec<&str> = standbys.into_iter().collect();
        match standbys[..] {
            [one] => Ok(one),
            [] => Err(format!("no protected workload is active on {from}")),
            _ => Err(format!(
                "a plan has two sites, but the workloads on {from} have the standbys {}. Choose one with --to",
                words::list(&standbys)
            )),
        }
    }

    fn site(self, name: &str) -> Site {
        Site {
            name: name.into(),
            kubeconfig_secret_ref: self.copied.then(|| SecretRef {
                name: name.into(),
                key: "kubeconfig".into(),
            }),
        }
    }
}

fn reference(subject: &Subject) -> ObjectRef {
    ObjectRef {
        namespace: subject.namespace.clone(),
        name: subject.name.clone(),
    }
}

/// The steps for the workloads with these ids. Each workload is in one.
fn steps(objects: &HubObjects, board: &Board, mut left: BTreeSet<String>) -> Vec<Step> {
    let mut all = Vec::new();
    for subject in board.groups.iter().map(|row| &row.subject) {
        if left.remove(&subject.id) {
            let mut step = empty_step(&all, &subject.name);
            step.protection_group = Some(reference(subject));
            all.push(step);
        }
    }
    // One step for a whole DisasterGroup keeps the order of its levels.
    for group in objects.all::<DisasterGroup>() {
        let (namespace, name) = meta::namespace_and_name(&group.metadata);
        let members = group.spec.levels.iter().flatten();
        let ids = BTreeSet::from_iter(members.map(|it| id::<DisasterInstance>(namespace, it)));
        if !ids.is_empty() && ids.is_subset(&left) {
            left.retain(|it| !ids.contains(it));
            let mut step = empty_step(&all, name);
            step.disaster_group = Some(ObjectRef {
                namespace: namespace.into(),
                name: name.into(),
            });
            all.push(step);
        }
    }
    for subject in board.instances.iter().map(|row| &row.subject) {
        if left.remove(&subject.id) {
            let mut step = empty_step(&all, &subject.name);
            step.disaster_instance = Some(reference(subject));
            all.push(step);
        }
    }
    for row in &board.applications {
        if !left.contains(&row.subject.id) {
            continue;
        }
        // A global group fails over as a whole.
        let mut step = empty_step(&all, row.group.as_ref().unwrap_or(&row.subject.name));
        for other in &board.applications {
            let is_sibling = row.group.is_some() && other.group == row.group;
            if (is_sibling || other.subject.id == row.subject.id) && left.remove(&other.subject.id)
            {
                step.dr_placement_controls.push(reference(&other.subject));
            }
        }
        all.push(step);
    }
    all
}

/// A step whose name is a DNS label like `wished`, which none of the `others` has.
fn empty_step(others: &[Step], wished: &str) -> Step {
    let plain = wished.to_lowercase();
    let plain = plain.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let short: String = plain.chars().take(LONGEST_STEM).collect();
    let stem = short.trim_matches('-');
    let (mut name, mut number) = (stem.to_owned(), 1);
    while others.iter().any(|other| other.name == name) {
        number += 1;
        name = format!("{stem}-{number}");
    }
    Step {
        name,
        timeout_seconds: DEFAULT_TIMEOUT_SECONDS,
        ..Step::default()
    }
}
