//! The manifest of the standby VM: a halted copy of the primary, on the node that holds the standby disks.

use std::collections::BTreeMap;

use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::{Value, json};

use super::blueprint::{Blueprint, Edit, MATCHERS};
use super::identity::Identity;
use super::networks::{self, Translation};
use super::{disk_io, disks, site_values, volumes};
use crate::placement::HOSTNAME;
use crate::run_state::{self, Guest};
use crate::{needs, vm};

/// In the annotation `standby-hash`: the standby was just written, and whatever it is next seen to be, its cluster made of that.
/// With `:<generation>`, that holds only up to this generation.
const UNCONFIRMED: &str = "unconfirmed";

fn generation(machine: &Value) -> i64 {
    machine["metadata"]["generation"].as_i64().unwrap_or(0)
}

/// The last generation that our unconfirmed write accounts for.
fn unconfirmed(standby: &Value) -> Option<i64> {
    let rest = vm::annotation(standby, annotations::STANDBY_HASH)?.strip_prefix(UNCONFIRMED)?;
    Some(rest.trim_start_matches(':').parse().unwrap_or(i64::MAX))
}

/// Whether the standby, whose blueprint has this hash, is what its cluster made of our last write.
fn is_admitted(standby: &Value, hash: &str) -> bool {
    vm::annotation(standby, annotations::STANDBY_HASH) == Some(hash)
        || unconfirmed(standby).is_some_and(|last| generation(standby) <= last)
}

/// What a standby is made from.
pub(crate) struct Model<'a> {
    /// The primary, as it is or will be on its replicated disks, with the values of the standby's site.
    pub primary: Value,
    pub instance: Option<&'a Value>,
    pub replicated: &'a [ProtectedVolume],
    /// The hostname label of the standby's node.
    pub node: &'a str,
    /// `<zone>/<request>`.
    pub owner: String,
    pub marks: BTreeMap<String, String>,
}

impl Model<'_> {
    /// A new standby.
    pub fn create(&self) -> Value {
        let (primary, metadata) = (&self.primary, &self.primary["metadata"]);
        let halted = match primary["spec"]["running"].is_null() {
            true => json!({"runStrategy": "Halted"}),
            false => json!({"running": false}),
        };
        let mut vm = json!({
            "apiVersion": primary["apiVersion"], "kind": primary["kind"],
            "metadata": {"name": metadata["name"], "namespace": metadata["namespace"]},
            "spec": halted,
        });
        self.write_to(&mut vm);
        vm::annotate(&mut vm, annotations::CREATED_BY, Some(&self.owner));
        vm::annotate(
            &mut vm,
            annotations::STANDBY_HASH,
            Some(&format!("{UNCONFIRMED}:1")),
        );
        vm
    }

    /// An old copy of the VM as its standby. It remembers its own disks, which the end of protection gives back to it.
    pub fn adopt(&self, old: &Value) -> Value {
        let mut vm = old.clone();
        disks::swap(&mut vm, self.replicated, self.node);
        self.write_to(&mut vm);
        vm
    }

    fn write_to(&self, vm: &mut Value) {
        let identity = Identity::of(&self.primary, self.instance, Some(vm));
        Blueprint::of(&self.primary).write_to(vm, self.node, &identity);
        disks::complete_originals(vm, self.replicated);
        super::originals::follow(vm, &self.primary);
        disk_io::copy_record(vm, &self.primary);
        networks::copy_record(vm, &self.primary);
        disks::mark(vm, &self.owner, &self.marks);
        follow_run_state(vm, &self.primary, self.instance);
    }

    /// The standby as it shall be, and the fields of the primary that its cluster does not keep.
    ///
    /// That cluster's admission may change what is written, and writing it again would never end. So a difference is
    /// overwritten once, and what remains is recorded in `standby-hash` and accepted until either VM changes.
    pub fn update(&self, standby: &Value) -> (Value, Vec<String>) {
        let (wanted, found) = (Blueprint::of(&self.primary), Blueprint::of(standby));
        let mut new = standby.clone();
        let recorded = vm::annotation(standby, annotations::STANDBY_HASH);
        let is_written = vm::annotation(standby, annotations::SOURCE_HASH) == Some(&wanted.hash());
        let accepted = is_written && is_admitted(standby, &found.hash());
        if wanted != found && !accepted {
            self.write_to(&mut new);
            let next = generation(standby) + i64::from(new["spec"] != standby["spec"]);
            // A controller of that cluster may add its defaults after each write, so this is repeated only once.
            let mark = match is_written && unconfirmed(standby).is_some() {
                true => UNCONFIRMED.to_owned(),
                false => format!("{UNCONFIRMED}:{next}"),
            };
            vm::annotate(&mut new, annotations::STANDBY_HASH, Some(&mark));
            return (new, Vec::new());
        }
        let identity = Identity::of(&self.primary, self.instance, Some(standby));
        found.write_to(&mut new, self.node, &identity);
        super::originals::follow(&mut new, &self.primary);
        disk_io::copy_record(&mut new, &self.primary);
        networks::copy_record(&mut new, &self.primary);
        let differs = (wanted != found).then(|| found.hash());
        vm::annotate(&mut new, annotations::STANDBY_HASH, differs.as_deref());
        // A VM that has been the primary lacks it, and while it is equal that is not worth a write in each failover.
        let hash = (recorded.or(differs.as_deref()))
            .or(vm::annotation(standby, annotations::SOURCE_HASH))
            .map(|_| wanted.hash());
        vm::annotate(&mut new, annotations::SOURCE_HASH, hash.as_deref());
        follow_run_state(&mut new, &self.primary, self.instance);
        (new, wanted.missing_in(&found))
    }
}

/// Whether the standby has an edit of its own: one that no webhook saw, or one from its last moments as the primary.
/// `source` is the primary as it is stored on the cluster `site`.
fn is_edited(source: &Value, site: &str, standby: &Value) -> bool {
    let hash = Blueprint::of(standby).hash();
    let is_as_written = vm::annotation(standby, annotations::SOURCE_HASH) == Some(&hash)
        || is_admitted(standby, &hash);
    // What a former primary has passed on is recorded on its successor.
    let passed_on = site_values::on(&networks::as_passed_on(standby, source), site);
    let passed_on = Blueprint::of(&passed_on).hash();
    !is_as_written && vm::annotation(source, annotations::SOURCE_HASH) != Some(&passed_on)
}

/// The fields that `new` changes, if it overwrites such an edit. They include those that the primary has changed meanwhile.
pub(crate) fn overwritten(source: &Value, site: &str, standby: &Value, new: &Value) -> Vec<String> {
    let is_rewritten = unconfirmed(new).is_some();
    match is_rewritten && is_edited(source, site, standby) {
        true => Edit::of(standby, new).fields,
        false => Vec::new(),
    }
}

/// Records that `new`, in which only a part of the standby follows the primary, is not a user's edit.
pub(crate) fn record_change(source: &Value, site: &str, standby: &Value, mut new: Value) -> Value {
    let changed = Blueprint::of(&new);
    if changed != Blueprint::of(standby) && !is_edited(source, site, standby) {
        vm::annotate(&mut new, annotations::SOURCE_HASH, Some(&changed.hash()));
    }
    new
}

/// The standby `next`, with the edits that the primary `last` has not passed on yet. None if there
/// are none, or if they need disks or objects that the failover has not checked.
pub(crate) fn with_last_edits(
    last: &Value,
    next: &Value,
    translation: Translation,
) -> Option<Value> {
    let Translation { from, to, .. } = translation;
    if !is_edited(next, to, last) || is_edited(last, from, next) {
        return None;
    }
    site_values::check(last, from, to).ok()?;
    translation.check(last).ok()?;
    let node = next["spec"]["template"]["spec"]["nodeSelector"][HOSTNAME].as_str()?;
    let (mut new, identity) = (next.clone(), Identity::of(last, None, Some(next)));
    let wanted = translation.apply(last);
    Blueprint::of(&wanted).write_to(&mut new, node, &identity);
    networks::copy_record(&mut new, &wanted);
    disk_io::copy_record(&mut new, last);
    let is_checked = vm::volumes(&new) == vm::volumes(next)
        && volumes::has_persistent_state(&new) == volumes::has_persistent_state(next)
        && needs::of(&new) == needs::of(next)
        && MATCHERS
            .into_iter()
            .all(|it| new["spec"][it] == next["spec"][it]);
    is_checked.then_some(new)
}

/// For a standby that becomes the primary: its next changes are its owner's, and not those of its cluster's admission.
pub(crate) fn forget_unconfirmed(standby: &mut Value) {
    if unconfirmed(standby).is_some() {
        vm::annotate(standby, annotations::STANDBY_HASH, None);
    }
}

/// Notes on the halted standby whether and how its owner wants the VM to run.
pub(crate) fn follow_run_state(standby: &mut Value, primary: &Value, instance: Option<&Value>) {
    let choice = run_state::for_standby(primary, Guest::of(instance));
    vm::annotate(standby, annotations::RUN_STRATEGY, Some(&choice));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn model(cores: u32) -> Model<'static> {
        let primary = json!({
            "metadata": {"name": "db01", "namespace": "shop", "labels": {"app": "db"}, "annotations": {
                "kubevirt.io/latest-observed-api-version": "v1", "kubevirt.io/keep-launcher-alive-after-failure": "true"}},
            "spec": {"runStrategy": "Always", "template": {"spec": {"domain": {"cpu": {"cores": cores}}}}},
        });
        Model {
            primary,
            instance: None,
            replicated: &[],
            node: "m2",
            owner: "m/db01".into(),
            marks: BTreeMap::new(),
        }
    }

    /// Updates the standby, through a cluster's admission, until nothing is written.
    fn settle(model: &Model, standby: &mut Value, admit: impl Fn(&mut Value)) -> Vec<String> {
        for _ in 0..4 {
            let (mut new, differs) = model.update(standby);
            if new == *standby {
                return differs;
            }
            admit(&mut new);
            *standby = new;
        }
        panic!("the writes do not end: {standby}");
    }

    fn domain(vm: &mut Value) -> &mut Value {
        &mut vm["spec"]["template"]["spec"]["domain"]
    }

    #[test]
    fn a_standby_is_halted_and_has_the_annotations_that_are_not_local() {
        let standby = model(2).create();
        assert!(vm::is_halted(&standby));
        let note = |key| vm::annotation(&standby, key);
        assert_eq!(note(annotations::RUN_STRATEGY), Some("runStrategy:Always"));
        assert_eq!(
            note("kubevirt.io/keep-launcher-alive-after-failure"),
            Some("true")
        );
        assert_eq!(note("kubevirt.io/latest-observed-api-version"), None);
    }

    #[test]
    fn the_second_site_warns_only_of_a_manifest_that_has_changed() {
        let manifest = |value: &str| {
            json!({"metadata": {"name": "db01"}, "spec": {
                "runStrategy": "Always",
                "dataVolumeTemplates": [{"metadata": {"name": "root"}, "spec": {"size": value}}],
                "template": {"spec": {
                    "nodeSelector": {"kubernetes.io/hostname": value},
                    "volumes": [{"name": "root", "dataVolume": {"name": "root"}}],
                }},
            }})
        };
        let replicated = [volumes::protected("root", "root", 1, 7000)];
        let mut primary = manifest("old");
        disks::swap(&mut primary, &replicated, "old");
        let mut standby = Model {
            primary,
            replicated: &replicated,
            ..model(2)
        }
        .create();
        for (value, expected) in [("old", 0), ("new", 2)] {
            let warnings = crate::protection::manifest::reapply::warnings(
                &standby,
                &manifest(value),
                &standby,
            );
            assert_eq!(warnings.len(), expected, "{warnings:?}");
        }
        disks::restore(&mut standby);
        assert!(!standby["spec"].to_string().contains("old"));
    }

    #[test]
    fn a_change_of_either_vm_is_noticed() {
        let mut standby = model(2).create();
        assert_eq!(settle(&model(4), &mut standby, |_| {}), [""; 0]);
        assert_eq!(domain(&mut standby)["cpu"]["cores"], 4);
        domain(&mut standby)["cpu"] = json!({"cores": 1, "model": "old"});
        assert_eq!(settle(&model(4), &mut standby, |_| {}), [""; 0]);
        assert_eq!(domain(&mut standby)["cpu"], json!({"cores": 4}));
    }

    const CORES: [&str; 1] = ["spec.template.spec.domain.cpu.cores"];

    fn lost(model: &Model, standby: &Value) -> Vec<String> {
        overwritten(&model.primary, "east", standby, &model.update(standby).0)
    }

    #[test]
    fn only_an_edit_of_the_standby_is_reported_as_overwritten() {
        let mut standby = model(2).create();
        settle(&model(2), &mut standby, |_| {});
        assert_eq!(lost(&model(4), &standby), [""; 0]);
        let mut changed = standby.clone();
        domain(&mut changed)["cpu"]["cores"] = json!(1);
        assert_eq!(lost(&model(2), &changed), CORES);
        assert_eq!(lost(&model(4), &changed), CORES);
        let ours = record_change(&model(4).primary, "east", &standby, changed);
        assert_eq!(lost(&model(4), &ours), [""; 0]);
    }

    #[test]
    fn the_last_edit_of_a_former_primary_is_reported_although_its_successor_has_changed() {
        let mut successor = model(2);
        successor.primary = successor.create();
        domain(&mut successor.primary)["cpu"]["cores"] = json!(4);
        assert_eq!(lost(&successor, &model(2).primary), [""; 0]);
        assert_eq!(lost(&successor, &model(3).primary), CORES);
    }

    #[test]
    fn a_change_right_after_our_write_is_an_edit_unless_it_returns() {
        let model = model(2);
        let mut standby = model.create();
        for (generation, expected) in [(2, CORES.to_vec()), (4, Vec::new())] {
            standby["metadata"]["generation"] = json!(generation);
            domain(&mut standby)["cpu"]["cores"] = json!(1);
            assert_eq!(lost(&model, &standby), expected);
            standby = model.update(&standby).0;
        }
        assert_eq!(model.update(&standby).1, CORES);
    }

    #[test]
    fn defaults_of_the_other_cluster_are_accepted_and_its_changes_named() {
        let default = |vm: &mut Value| domain(vm)["machine"] = json!({"type": "q35"});
        let mut standby = model(2).create();
        assert_eq!(settle(&model(4), &mut standby, default), [""; 0]);
        let limit = |vm: &mut Value| domain(vm)["cpu"]["cores"] = json!(4);
        let differs = settle(&model(8), &mut standby, limit);
        assert_eq!(differs, ["spec.template.spec.domain.cpu.cores"]);
    }

    #[test]
    fn a_vm_that_becomes_the_standby_keeps_its_templates_and_its_revision() {
        let mut model = model(2);
        model.primary["spec"]["instancetype"] = json!({"name": "big", "revisionName": "there"});
        let mut old = model.create();
        old["spec"]["instancetype"]["revisionName"] = json!("here");
        old["spec"]["dataVolumeTemplates"] = json!([{"metadata": {"name": "unused"}}]);
        domain(&mut model.primary)["cpu"]["cores"] = json!(4);
        let (new, _) = model.update(&old);
        assert_eq!(new["spec"]["instancetype"]["revisionName"], "here");
        assert_eq!(
            new["spec"]["dataVolumeTemplates"],
            old["spec"]["dataVolumeTemplates"]
        );
    }
}
