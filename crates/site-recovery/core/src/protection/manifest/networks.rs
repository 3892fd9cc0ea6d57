//! The names of a VM's networks on the other cluster.
//!
//! The policy's mappings give them. A VM that got a name from a mapping records in `mapped-networks` what that was made from. With
//! the record, a failback restores the owner's spelling even if the mapping is gone, and a site's webhook, which cannot read the
//! policy, recognises the owner's manifest.

use std::collections::BTreeMap;

use farshore_common::object::namespace;
use farshore_site_recovery_api::meta::annotations::MAPPED_NETWORKS;
use farshore_site_recovery_api::replication_policy::NetworkMapping;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{disks, site_values};
use crate::needs::{self, Need};
use crate::networks::{self, Field, Network, mappings};
use crate::vm;

/// The text of a field in this VM, and in the VM that it was made from.
#[derive(Serialize, Deserialize)]
struct Mapped {
    own: String,
    original: String,
}

/// The annotation, by the field's path.
#[derive(Default)]
struct Record(BTreeMap<String, Mapped>);

impl Record {
    fn of(machine: &Value) -> Self {
        let text = vm::annotation(machine, MAPPED_NETWORKS).unwrap_or("{}");
        Self(serde_json::from_str(text).unwrap_or_default())
    }

    fn write_to(&self, machine: &mut Value) {
        let text = (!self.0.is_empty()).then(|| json!(self.0).to_string());
        vm::annotate(machine, MAPPED_NETWORKS, text.as_deref());
    }

    /// What the field was made from, unless the owner has edited it since.
    fn original(&self, field: &Field, own: &str) -> Option<&str> {
        let found = self.0.get(&field.path()).filter(|it| it.own == own)?;
        Some(&found.original)
    }

    /// What was made of this text.
    fn own(&self, field: &Field, original: &str) -> Option<&str> {
        let found = self.0.get(&field.path());
        Some(&found.filter(|it| it.original == original)?.own)
    }
}

/// The fields that mappings apply to. The VM's own values for each site come first.
fn mappable(machine: &Value) -> Vec<(Field, &str)> {
    let mut all = networks::fields(machine);
    all.retain(|(field, _)| !site_values::covers(machine, &field.path()));
    all
}

/// Makes the VM of one cluster from that of the other.
#[derive(Clone, Copy)]
pub struct Translation<'a> {
    pub from: &'a str,
    pub to: &'a str,
    pub mappings: &'a [NetworkMapping],
}

impl<'a> Translation<'a> {
    pub(crate) fn reversed(self) -> Self {
        let (from, to) = (self.to, self.from);
        Self { from, to, ..self }
    }

    /// Fails if the VM names a network, and the mappings are invalid.
    pub(crate) fn check(self, machine: &Value) -> Result<(), mappings::Invalid> {
        if mappable(machine).is_empty() {
            return Ok(());
        }
        mappings::check_production(self.mappings, &[self.from, self.to])
    }

    fn counterpart(self, network: &Network, home: &str) -> Option<&'a str> {
        let mapping = mappings::find(self.mappings, self.from, network, home)?;
        mapping.networks.get(self.to).map(String::as_str)
    }

    fn rename(self, written: &str, home: &str) -> String {
        networks::rename(written, home, |it| self.counterpart(it, home))
    }

    /// Whether a mapping has since given a mapped network another counterpart than its original.
    fn overrules(self, own: &str, original: &str, home: &str) -> bool {
        let [own, original] = [own, original].map(|it| networks::named_in(it, home));
        own.iter().zip(&original).any(|(own, original)| {
            let now = self.counterpart(own, home);
            own != original && now.is_some_and(|it| Network::parse(it, home) != *original)
        })
    }

    /// The VM with the networks and the site values of the other cluster, and with the record that it has there.
    pub(crate) fn apply(self, machine: &Value) -> Value {
        let (home, known) = (namespace(machine), Record::of(machine));
        let (mut there, mut record) = (site_values::on(machine, self.to), Record::default());
        for (field, written) in mappable(machine) {
            let original = known.original(&field, written);
            if let Some(original) = original.filter(|it| !self.overrules(written, it, home)) {
                field.set(&mut there, original);
                continue;
            }
            let own = self.rename(written, home);
            field.set(&mut there, &own);
            // An unmapped network of the owner's VM keeps its name, which a mapping may list for the other cluster.
            let would_not_return =
                disks::creator(machine).is_none() && self.reversed().rename(&own, home) != written;
            if own != written || would_not_return {
                let original = written.into();
                record.0.insert(field.path(), Mapped { own, original });
            }
        }
        record.write_to(&mut there);
        there
    }

    /// What the VM refers to on the other cluster. A network in an annotation counts only if a mapping lists it.
    pub fn needs(self, machine: &Value) -> Vec<Need> {
        let (there, home) = (self.apply(machine), namespace(machine));
        let mut all = needs::of(&there);
        for network in networks::of(&there) {
            let need = Need::network(&network);
            let is_mapped = mappings::find(self.mappings, self.to, &network, home).is_some();
            if is_mapped && !all.contains(&need) {
                all.push(need);
            }
        }
        all
    }
}

/// Gives a VM the record of the manifest that it is written from.
pub(super) fn copy_record(machine: &mut Value, model: &Value) {
    let record = vm::annotation(model, MAPPED_NETWORKS);
    vm::annotate(machine, MAPPED_NETWORKS, record);
}

/// The VM with the networks that `successor` got when it was last made from it. The mappings may have changed since.
pub(super) fn as_passed_on(machine: &Value, successor: &Value) -> Value {
    let (ours, theirs) = (Record::of(machine), Record::of(successor));
    let mut there = machine.clone();
    for (field, written) in mappable(machine) {
        let passed_on = theirs.own(&field, written);
        if let Some(name) = passed_on.or_else(|| ours.original(&field, written)) {
            field.set(&mut there, name);
        }
    }
    there
}

/// Maps the networks in the owner's manifest as they were mapped for the stored VM `old`. Returns a warning for each.
pub(crate) fn keep(old: &Value, new: &mut Value) -> Vec<String> {
    let (record, sent, mut warnings) = (Record::of(old), new.clone(), Vec::new());
    for (field, written) in mappable(&sent) {
        if let Some(own) = record.own(&field, written).filter(|it| *it != written) {
            field.set(new, own);
            let path = field.path();
            warnings.push(format!(
                "{path}: {written:?} is mapped to {own:?} on this cluster"
            ));
        }
    }
    warnings
}
