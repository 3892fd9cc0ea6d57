//! A plan's DNSEndpoint on the hub. It has the plan's name, and the records of all its steps.
//!
//! Only a run gives it targets. So neither applying a plan nor rebuilding a hub changes a name. The plan creates it
//! empty, which shows whether external-dns reads it, and removes the names that no step has any more.

use std::collections::BTreeSet;

use farshore_common::kind::{DEFINITION, Kind};
use farshore_common::{Cause, Problem, Seen, meta};
use farshore_plan_api::DNS;
use farshore_plan_api::dns::Dns;
use farshore_plan_api::plan::{CheckResult, Step};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::{Value, json};

use super::alias::{self, Form};
use super::records::Records;
use crate::facts::{Command, DNS_ENDPOINT, Facts, Key, PLAN, Query};

const CRD: &str = "dnsendpoints.externaldns.k8s.io";

#[derive(Deserialize)]
pub(crate) struct Endpoint {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    endpoints: Vec<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    observed_generation: Option<i64>,
}

pub(crate) fn key(namespace: &str, plan: &str) -> Key {
    Key::new(DNS_ENDPOINT, namespace, plan)
}

fn is_own(endpoint: &ObjectMeta) -> bool {
    !meta::label(endpoint, DNS).is_empty()
}

/// The plan's DNSEndpoint, or None if it can be created. The error is why it cannot be used.
pub(crate) fn read(key: &Key, facts: &Facts) -> Result<Option<Endpoint>, (CheckResult, String)> {
    let unknown = |key: &Key, cause: Cause| {
        let problem = Problem::new(format!("Cannot read {}", key.object()), cause);
        (CheckResult::Unknown, problem.into())
    };
    let failed = |cause: Cause, advice| {
        let problem = Problem::new("The plan cannot change DNS", cause).advise(advice);
        (CheckResult::Failed, problem.into())
    };
    match facts.get::<Endpoint>(key) {
        Seen::Present(found) if is_own(&found.metadata) => Ok(Some(found)),
        Seen::Present(_) => Err(failed(
            Cause::of(key.object(), "was not created by this plan"),
            "Rename it or the plan",
        )),
        Seen::Unknown(cause) => Err(unknown(key, cause)),
        Seen::Absent => {
            let crd = Key::new(DEFINITION, "", CRD);
            match facts.ask::<ObjectMeta>(Query::Metadata(crd.clone())) {
                Seen::Present(_) => Ok(None),
                Seen::Unknown(cause) => Err(unknown(&crd, cause)),
                Seen::Absent => Err(failed(
                    format!("the hub has no CRD {CRD}").into(),
                    "Install external-dns on the hub, with --source=crd",
                )),
            }
        }
    }
}

/// The entries that point a name at these records: one for each type. Without a `form`, external-dns chooses it.
pub(crate) fn entries(dns: &Dns, records: &Records, form: Option<Form>) -> Vec<Value> {
    let form = if alias::is_possible(dns) {
        form
    } else {
        Some(Form::Cname)
    };
    let entry = |type_: &str| {
        let own = records.0.iter().filter(|it| it.0 == type_);
        let targets = Vec::from_iter(own.map(|(_, data)| data));
        let mut entry = json!({ "dnsName": dns.name, "recordType": type_, "recordTTL": dns.ttl_seconds, "targets": targets });
        // Only where it matters: other providers do not store the property, so external-dns rewrites the record at each sync.
        if let Some(form) = form
            && targets.iter().any(|target| alias::is_aws_host(target))
        {
            entry["providerSpecific"] = provider_specific(form);
        }
        entry
    };
    records.types().into_iter().map(entry).collect()
}

fn provider_specific(form: Form) -> Value {
    let is_alias = form == Form::Alias;
    json!([{ "name": "alias", "value": is_alias.to_string() }])
}

/// Creates the DNSEndpoint, which is deleted with its owner.
pub(crate) fn create(key: &Key, (kind, owner): (Kind, &ObjectMeta), entries: &[Value]) -> Command {
    let owner = kind.manifest(json!({ "name": owner.name, "uid": owner.uid }));
    let metadata =
        json!({ "name": key.name, "labels": { DNS: "true" }, "ownerReferences": [owner] });
    let manifest = json!({ "metadata": metadata, "spec": { "endpoints": entries } });
    Command::Create(key.clone(), DNS_ENDPOINT.manifest(manifest))
}

impl Endpoint {
    /// Whether external-dns has read its spec. That does not mean that it has changed a record.
    pub fn is_read(&self) -> bool {
        self.status.observed_generation.is_some()
            && self.status.observed_generation == self.metadata.generation
    }

    /// The form that a name's entry asks for.
    pub fn form(&self, name: &str) -> Option<Form> {
        let mut all = self.spec.endpoints.iter();
        let entry = all.find(|entry| entry["dnsName"] == name)?;
        let mut forms = [Form::Alias, Form::Cname].into_iter();
        forms.find(|form| entry["providerSpecific"] == provider_specific(*form))
    }

    /// Gives a name these entries, unless it has them.
    pub fn set(&self, key: &Key, name: &str, entries: &[Value]) -> Option<Command> {
        let all = self.spec.endpoints.iter().cloned();
        let (present, others): (Vec<_>, Vec<_>) = all.partition(|it| it["dnsName"] == name);
        (present != entries).then(|| self.replace(key, &[&others, entries].concat()))
    }

    /// The version keeps one writer from undoing another's change of the list.
    fn replace(&self, key: &Key, entries: &[Value]) -> Command {
        let metadata = json!({ "resourceVersion": self.metadata.resource_version });
        let patch = json!({ "metadata": metadata, "spec": { "endpoints": entries } });
        Command::Patch(key.clone(), patch)
    }
}

/// Deletes the plan's DNSEndpoint, if it has one. With the policy `upsert-only`, its records stay.
pub(crate) fn remove(plan: &ObjectMeta, facts: &Facts) -> Option<Command> {
    let key = key(meta::namespace(plan), meta::name(plan));
    // This read starts no watch, which would keep failing on a hub without the CRD.
    let found = facts.ask::<ObjectMeta>(Query::Metadata(key.clone()));
    let found = found.present()?;
    (is_own(found) && found.deletion_timestamp.is_none()).then_some(Command::Delete(key))
}

/// Makes the DNSEndpoint fit the plan's steps. `is_idle` if no run can still need a name that the plan has lost.
pub(crate) fn keep(
    plan: &ObjectMeta,
    steps: &[Step],
    is_idle: bool,
    facts: &Facts,
) -> Option<Command> {
    let names = steps.iter().filter_map(|step| step.dns.as_ref());
    let names = BTreeSet::from_iter(names.map(|dns| dns.name.as_str()));
    if names.is_empty() {
        return if is_idle { remove(plan, facts) } else { None };
    }
    let key = key(meta::namespace(plan), meta::name(plan));
    let Some(endpoint) = read(&key, facts).ok()? else {
        return Some(create(&key, (PLAN, plan), &[]));
    };
    let mut kept = endpoint.spec.endpoints.clone();
    kept.retain(|it| {
        it["dnsName"]
            .as_str()
            .is_some_and(|name| names.contains(name))
    });
    (is_idle && kept != endpoint.spec.endpoints).then(|| endpoint.replace(&key, &kept))
}
