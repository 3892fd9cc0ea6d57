//! Storing a group's rule, and removing it.

use farshore_common::meta;
use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone};
use farshore_site_recovery_core::rule::settings::{Field, Invalid, Settings};
use serde_json::{Value, json};

use super::group::check_name;
use super::vms::check_namespaces;
use crate::board::objects::{id, id_of, namespace_of};
use crate::propose::proposal::{Blocker, Proposal, Write};
use crate::propose::request::{manifest, same};
use crate::{fleet, git};

/// The input that is wrong, as admission would find it.
fn check(rule: &Rule, zone: &ProtectionZone) -> Result<(), Blocker> {
    check_namespaces(&rule.namespaces)?;
    let Err(Invalid { field, clause }) = Settings::parse(rule, Some(zone)) else {
        return Ok(());
    };
    let subject = match field {
        Field::Namespaces => "The list of namespaces",
        Field::SourceCluster => "The source cluster",
        Field::Selector => "The selector",
        Field::Window => "A window",
        Field::WindowSchedule => "The window's schedule",
        Field::WindowDuration => "The window's duration",
        Field::StartOrder => "The start order",
    };
    Err(Blocker::invalid(
        field.path(),
        format!("{subject} {clause}."),
    ))
}

/// A rule for a new or an existing group.
#[derive(Clone, Debug)]
pub struct SetRule {
    pub group: String,
    pub rule: Rule,
    /// Whether it may take the place of a rule whose VMs it does not cover.
    pub replaces: bool,
}

impl SetRule {
    /// `stored` is the group, if it exists. There is no write if it has this rule.
    pub fn propose(&self, zone: &ProtectionZone, stored: Option<&ProtectionGroup>) -> Proposal {
        let (namespace, name, rule) = (namespace_of(zone), &self.group, &self.rule);
        let subject = id::<ProtectionGroup>(namespace, name);
        let mut proposal = Proposal::new(&subject, format!("Store this rule on group {name}"));
        proposal.blockers.extend(check_name("group", name).err());
        proposal.blockers.extend(check(rule, zone).err());
        let Some(group) = stored else {
            let metadata = json!({ "namespace": namespace, "name": name });
            let new = manifest::<ProtectionGroup>(metadata, fleet::spec(rule, None));
            proposal.writes.push(Write::Create(new));
            return proposal;
        };
        if let (Some(active), Some(source)) = (active_cluster(group), &rule.source_cluster)
            && active != source
        {
            let why = format!(
                "Group {name} is active on {active}, so its rule protects the VMs there. Choose that cluster, or another group."
            );
            proposal.blockers.push(Blocker::conflict(why).at("group"));
        }
        let old = group.spec.rule.as_ref();
        if old == Some(rule) {
            return proposal;
        }
        proposal.blockers.extend(from_git(group));
        if let Some(old) = old {
            self.compare(old, &mut proposal);
        }
        proposal
            .writes
            .push(Write::Patch(same(group, fleet::spec(rule, old))));
        proposal
    }

    fn compare(&self, old: &Rule, proposal: &mut Proposal) {
        let (name, new) = (&self.group, &self.rule);
        let selector = |rule: &Rule| {
            rule.selector
                .as_deref()
                .unwrap_or_default()
                .trim()
                .to_owned()
        };
        let covers = old
            .namespaces
            .iter()
            .all(|namespace| new.namespaces.contains(namespace))
            && (selector(new).is_empty() || selector(new) == selector(old));
        if !covers && !self.replaces {
            let why = format!(
                "Group {name} has a rule for {}, and a group has only one. Select those VMs too, choose another group, or replace the rule.",
                fleet::selection(old)
            );
            return proposal
                .blockers
                .push(Blocker::conflict(why).at("replaceRule"));
        }
        proposal.warnings.push(format!(
            "This replaces the rule of group {name}, for {}. Its members stay. By that rule: {}",
            fleet::selection(old),
            fleet::restarts(old)
        ));
    }
}

/// Gives a changed rule the start order and the limit of restarts that it had, unless it has new ones.
pub fn keep_unset(rule: &mut Rule, old: &Rule) {
    rule.max_concurrent_restarts = rule.max_concurrent_restarts.or(old.max_concurrent_restarts);
    if rule.start_order.is_empty() {
        rule.start_order.clone_from(&old.start_order);
    }
}

/// The cluster on which a group's rule protects VMs, once the group has members.
pub fn active_cluster(group: &ProtectionGroup) -> Option<&str> {
    if group.spec.members.is_empty() {
        return None;
    }
    group.status.as_ref()?.active_cluster.as_deref()
}

/// The members stay.
pub fn remove(group: &ProtectionGroup) -> Proposal {
    let name = meta::name(&group.metadata);
    let mut proposal = Proposal::new(&id_of(group), format!("Remove the rule of group {name}"));
    proposal.blockers.extend(from_git(group));
    if group.spec.members.is_empty() {
        let why = format!("Group {name} has no member yet. Delete it instead.");
        proposal.blockers.push(Blocker::conflict(why));
    }
    let patch = same(group, json!({ "rule": Value::Null }));
    proposal.writes.push(Write::Patch(patch));
    proposal
}

fn from_git(group: &ProtectionGroup) -> Option<Blocker> {
    let tool = git::manager(&group.metadata)?;
    Some(Blocker::conflict(format!(
        "{tool} manages group {}, and would undo this change. Change spec.rule in the group's source instead.",
        meta::name(&group.metadata)
    )))
}
