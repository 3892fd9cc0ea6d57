//! Finds the VMs of a selection, and what would be done for each. The requests that it needs do not grow with their number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kind::{NAMESPACE, NODE};
use farshore_common::{Cause, meta, object, spelling, words};
use farshore_site_recovery_api::rule::LABEL;
use farshore_site_recovery_api::zone_settings::annotations::VALIDATE;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_site_recovery_core::drbd::link_test;
use farshore_site_recovery_core::drbd::sync::{self, Link};
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::manifest::networks::Translation;
use farshore_site_recovery_core::protection::{SIDE_EFFECTS, policy};
use farshore_site_recovery_core::zone::lvms;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::validation::{self, Validator};
use super::vms::{ProtectVms, Selection, ZoneObjects, missing_module};
use crate::board::probe_of;
use crate::fleet::sort::{self, Sorted};
use crate::protect_plan::{Objects, Plan};
use crate::site_lists::{Listing, SiteLists};

/// The most requests that the hub is asked to try.
const MOST_SAMPLES: usize = 8;

/// The selected VMs, with the plan of each that needs a request.
pub struct Survey {
    pub sorted: Sorted,
    /// Without their times, which depend on the link.
    pub plans: Vec<Plan>,
    pub link: Link,
    /// The dry runs that complete the plans.
    pub samples: Vec<Sample>,
    /// How many VMs no sample stands for.
    unchecked: usize,
}

/// The request of one VM, whose dry run stands for that of others.
pub struct Sample {
    pub request: Value,
    /// The positions of their plans. The first is its own.
    plans: Vec<usize>,
}

/// A selection whose input has been checked.
#[derive(Clone, Copy)]
pub struct Surveyor<'a> {
    pub asked: &'a ProtectVms,
    pub zone: &'a ZoneObjects,
    /// From [`ProtectVms::target`].
    pub target: &'a str,
}

/// The VMs that are selected, and what those without a request need on the target.
pub struct Selected {
    sorted: Sorted,
    needs: Vec<Vec<Need>>,
}

impl<'a> Surveyor<'a> {
    /// What to read first. A standby cluster that is known to be lost would only take a timeout.
    pub fn listings(self) -> Vec<Listing> {
        let (zone, namespaces) = (&self.zone.zone, self.asked.namespaces());
        let mut all = validation::listings(zone, &self.asked.source, &namespaces);
        if probe_of(zone, self.target).is_none_or(|probe| probe.reachable) {
            all.extend(validation::listings(zone, self.target, &namespaces));
        }
        all
    }

    /// Fails if the source's VMs were not read.
    pub fn select(self, lists: &SiteLists, now: Timestamp) -> Result<Selected, Cause> {
        let (asked, source) = (self.asked, self.asked.source.as_str());
        let zone = sort::Zone {
            zone: &self.zone.zone,
            requests: &self.zone.requests,
            groups: &self.zone.groups,
            source,
            group: asked.group.as_deref(),
        };
        let vms = self.matching(lists, source)?;
        let mut sorted = match &asked.selection {
            Selection::Named(named) => zone.sort_named(named, &vms),
            Selection::Matching { .. } => zone.sort(&vms),
            Selection::Rule(rule) => {
                let mut all = BTreeMap::from([(source.to_owned(), vms)]);
                let others = self.matching(lists, self.target).ok();
                all.extend(others.map(|vms| (self.target.to_owned(), vms)));
                zone.sort_by_rule(rule, &all, now)
            }
        };
        let all = lists.index(source, VM)?;
        if !matches!(asked.selection, Selection::Named(_)) {
            let namespaces = asked.namespaces().into_iter();
            let missing = namespaces.filter_map(|name| self.missing_namespace(lists, name));
            sorted.selection_warnings.extend(missing);
            if sorted.preview.matching == 0 {
                sorted
                    .selection_warnings
                    .push(self.no_match(all.values().copied()));
            }
        }
        let example = sorted.new.first().and_then(|vm| self.typed_request(vm));
        let policy = example
            .as_ref()
            .and_then(|request| policy::governing(&self.zone.policies, &self.zone.zone, request));
        let translation = Translation {
            from: source,
            to: self.target,
            mappings: policy.map_or(&[][..], |policy| &policy.spec.network_mappings),
        };
        let copies = !asked.options.skips_dependencies;
        let mut needs = Vec::new();
        for vm in &sorted.new {
            let machine = all.get(&(vm.namespace.as_str(), vm.name.as_str()));
            let own =
                machine.map(|machine| validation::uncopied_needs(translation, machine, copies));
            needs.push(own.unwrap_or_default());
        }
        Ok(Selected { sorted, needs })
    }

    /// What to read next.
    pub fn further_listings(self, lists: &SiteLists, selected: &Selected) -> Vec<Listing> {
        if !lists.has(&Listing::all(self.target, NODE)) {
            return Vec::new();
        }
        validation::listings_of_needs(self.target, &selected.needs.concat())
    }

    /// Fails if the source's claims were not read.
    pub fn survey(
        self,
        lists: &SiteLists,
        selected: Selected,
        now: Timestamp,
    ) -> Result<Survey, Cause> {
        let (zone, source) = (self.zone, self.asked.source.as_str());
        let objects = Objects::listed(lists, source)?;
        let Selected { sorted, needs } = selected;
        let example = sorted.new.first().and_then(|vm| self.typed_request(vm));
        let mut validator = (example.as_ref())
            .and_then(|example| Validator::new(zone, lists, [source, self.target], example).ok());
        let (obstacle, wrong_options) = (lvms::obstacle(&zone.zone), self.wrong_options(lists));
        let obstacle = obstacle.map(String::from);
        let (mut plans, mut alike) = (Vec::new(), BTreeMap::<String, (&VmRef, Vec<usize>)>::new());
        for (vm, needs) in sorted.new.iter().zip(&needs) {
            let Some(request) = self.typed_request(vm) else {
                continue;
            };
            let mut plan = Plan::of(&request.spec, self.target, &objects, obstacle.clone());
            if !plan.refused.is_empty() {
                plan.refused
                    .extend(self.missing_namespace(lists, &vm.namespace));
            }
            plan.refused.extend(wrong_options.iter().cloned());
            plan.refused.extend(missing_module(&zone.zone));
            let mut rest = vm.to_string();
            if plan.refused.is_empty()
                && let Some(validator) = &mut validator
                && let Some(judged) = validator.judge(request, needs, &objects, now)
            {
                plan.add(&judged.result);
                if sorted.new.len() > MOST_SAMPLES {
                    rest = judged.rest;
                }
            }
            if plan.refused.is_empty() {
                alike
                    .entry(rest)
                    .or_insert((vm, Vec::new()))
                    .1
                    .push(plans.len());
            }
            plans.push(plan);
        }
        let mut alike = Vec::from_iter(alike.into_values());
        alike.sort_by_key(|(_, plans)| Reverse(plans.len()));
        let unchecked = alike
            .iter()
            .skip(MOST_SAMPLES)
            .map(|(_, plans)| plans.len())
            .sum();
        let samples = alike.into_iter().take(MOST_SAMPLES).map(|(vm, plans)| {
            let is_taken = |name: &str| meta::named(&zone.requests, name).is_some();
            let mut request = self.request(vm, is_taken);
            request["metadata"]["annotations"][VALIDATE] = json!("true");
            Sample { request, plans }
        });
        let samples = samples.collect();
        Ok(Survey {
            link: self.link(example.as_ref()),
            samples,
            unchecked,
            sorted,
            plans,
        })
    }

    /// The manager knows a rule's request by its label, and asks more of it.
    fn request(self, vm: &VmRef, is_taken: impl Fn(&str) -> bool) -> Value {
        let mut request = self.asked.request(&self.zone.zone, vm, is_taken);
        if matches!(self.asked.selection, Selection::Rule(_)) {
            request["metadata"]["labels"] = json!({ LABEL: self.asked.group });
        }
        request
    }

    fn typed_request(self, vm: &VmRef) -> Option<ProtectionRequest> {
        ProtectionRequest::deserialize(self.request(vm, |_| false)).ok()
    }

    fn matching<'l>(self, lists: &'l SiteLists, cluster: &str) -> Result<Vec<&'l Value>, Cause> {
        let (namespaces, selector) = (self.asked.namespaces(), self.asked.selector().ok());
        let mut all = Vec::new();
        for ((namespace, _), vm) in lists.index(cluster, VM)? {
            let matches =
                (selector.as_ref()).is_some_and(|selector| selector.matches(&object::labels(vm)));
            if matches && namespaces.contains(&namespace) {
                all.push(vm);
            }
        }
        Ok(all)
    }

    fn no_match<'v>(self, vms: impl Iterator<Item = &'v Value>) -> String {
        let mut labels = BTreeSet::new();
        for vm in vms {
            labels.extend(
                object::labels(vm)
                    .iter()
                    .map(|(key, value)| format!("{key}={value}")),
            );
        }
        let (source, namespaces) = (&self.asked.source, self.asked.namespaces());
        let hint = match self.asked.selector_text() {
            "" => String::new(),
            selector => spelling::hint(selector, &labels),
        };
        format!(
            "No VM matches in namespace {} on {source}{hint}. Run: {}",
            words::list(&namespaces),
            words::kubectl(
                source,
                namespaces.first().copied().unwrap_or_default(),
                "get vm --show-labels"
            )
        )
    }

    fn missing_namespace(self, lists: &SiteLists, namespace: &str) -> Option<String> {
        lists.missing(&self.asked.source, NAMESPACE, namespace)
    }

    /// The manager ignores a node or a policy that does not exist, so it would not catch a typo.
    fn wrong_options(self, lists: &SiteLists) -> Vec<String> {
        let (options, mut wrong) = (&self.asked.options, Vec::new());
        for (cluster, node) in [
            (self.asked.source.as_str(), &options.source_node),
            (self.target, &options.target_node),
        ] {
            wrong.extend(
                node.as_ref()
                    .and_then(|node| lists.missing(cluster, NODE, node)),
            );
        }
        if let Some(policy) = &options.policy
            && meta::named(&self.zone.policies, policy).is_none()
        {
            let names = self
                .zone
                .policies
                .iter()
                .map(|known| meta::name(&known.metadata));
            let choices = spelling::choices(policy, names);
            wrong.push(format!(
                "The zone has no DRBDReplicationPolicy {policy} {choices}."
            ));
        }
        wrong
    }

    fn link(self, example: Option<&ProtectionRequest>) -> Link {
        let (zone, source) = (self.zone, self.asked.source.as_str());
        let policy =
            example.and_then(|request| policy::governing(&zone.policies, &zone.zone, request));
        let others = zone.requests.iter();
        Link {
            max_kibps: policy.map_or(0, |policy| policy.spec.resync_rate.max_kibps),
            min_kibps: policy.map_or(0, |policy| policy.spec.resync_rate.min_kibps),
            budget_kibps: policy.and_then(|policy| policy.spec.sync_budget_kibps),
            measured: link_test::throughputs(&zone.zone).remove(source),
            others: others
                .flat_map(|other| sync::backlog(other, source))
                .collect(),
        }
    }
}

impl Survey {
    /// Adds the hub's warnings for each sample, or its refusal. None is a sample that it has not judged.
    pub fn add_dry_runs(&mut self, answers: Vec<Option<Result<Vec<String>, String>>>) {
        for (sample, answer) in std::mem::take(&mut self.samples).into_iter().zip(answers) {
            let Some(mut answer) = answer else {
                self.unchecked += sample.plans.len();
                continue;
            };
            // What the lists have shown of the sample is about that VM alone.
            if let (Ok(warnings), Some(own)) = (&mut answer, sample.plans.first()) {
                let known = Vec::from_iter(self.plans[*own].warnings().chain(SIDE_EFFECTS));
                warnings.retain(|warning| !known.contains(&warning.as_str()));
            }
            for position in sample.plans {
                self.plans[position].add(&answer);
            }
        }
        if self.unchecked > 0 {
            self.sorted.cautions.push(format!(
                "Not all was checked for {}. The zone manager checks each before it stops it.",
                words::count(self.unchecked, "VM")
            ));
        }
    }
}
