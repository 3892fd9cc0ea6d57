//! Up to release 0.3.0, a DRBDResource had its options, node constraints, node move and restore as JSON in annotations.
//!
//! The hub is upgraded first, and a site can keep its old CRD, workload manager and agents for a long time. That CRD prunes
//! the fields, and those processes read and write only the annotations: to an old agent, a missing `options` means not strict, no
//! TLS and not staged. So a resource is in one of two forms.
//!
//! - *Annotated*: the annotations hold the truth. A step derives the fields for every reader, and [`for_site`] turns every
//!   change of a field into a change of its annotation.
//! - *Converted*: only the fields exist. The zone manager alone [converts](conversion) a resource, because only it can tell that
//!   [all processes of the site](is_upgraded) have this release, and it then has it too.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::migrate::{ANNOTATION as FORMAT_KEY, FIELD, FORMAT};
use farshore_common::{meta, object};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::DRBDResourceSpec;
use farshore_site_recovery_api::drbd_resource::node_constraints::Constraints;
use farshore_site_recovery_api::drbd_resource::node_move::NodeMove;
use farshore_site_recovery_api::drbd_resource::options::Options;
use farshore_site_recovery_api::meta::{annotations::NODE_REPORT, components, labels};
use farshore_site_recovery_api::names;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::restore;

/// On a resource whose fields were derived. Without it, the removal of the last annotation would leave its field behind.
const ANNOTATED: &str = "siterecovery.trilio.io/annotated";
/// The texts of which an annotated resource has one.
pub(super) const MARKS: &[&str] = &[
    ANNOTATED,
    "trilio.io/options\"",
    "trilio.io/node-constraints\"",
    "trilio.io/node-move\"",
    "trilio.io/restore\"",
];
const OLD_VERSIONS: [&str; 4] = ["", "0.1.0", "0.2.0", "0.3.0"];

/// A field of the spec that was an annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    Options,
    Constraints,
    NodeMove,
    Restore,
}

impl Record {
    const ALL: [Self; 4] = [
        Self::Options,
        Self::Constraints,
        Self::NodeMove,
        Self::Restore,
    ];

    /// The key of its annotation.
    pub fn annotation(self) -> &'static str {
        match self {
            Self::Options => "siterecovery.trilio.io/options",
            Self::Constraints => "siterecovery.trilio.io/node-constraints",
            Self::NodeMove => "siterecovery.trilio.io/node-move",
            Self::Restore => "siterecovery.trilio.io/restore",
        }
    }

    fn field(self) -> &'static str {
        match self {
            Self::Options => "options",
            Self::Constraints => "nodeConstraints",
            Self::NodeMove => "nodeMove",
            Self::Restore => "restore",
        }
    }

    /// The field that an annotation stands for, as this release would store it.
    fn parse(self, text: &str, resource: &Value) -> serde_json::Result<Value> {
        fn through<T: DeserializeOwned + Serialize>(text: &str) -> serde_json::Result<Value> {
            serde_json::from_str::<T>(text).map(|it| json!(it))
        }
        match self {
            Self::Options => through::<Options>(text),
            Self::Constraints => through::<Constraints>(text),
            Self::NodeMove => through::<NodeMove>(text),
            Self::Restore => restore::parse(text, resource).map(|it| json!(it)),
        }
    }

    /// The annotation that stands for the field.
    fn print(self, field: &Value) -> Option<String> {
        match self {
            _ if is_blank(field) => None,
            Self::Restore => restore::print(field),
            _ => Some(field.to_string()),
        }
    }

    /// What is wrong with its annotation, as a clause. The field is then outdated or missing, and nothing may rest on it.
    pub fn damage(self, resource: &DRBDResource) -> Option<String> {
        let key = self.annotation();
        let text = meta::entry(&resource.metadata.annotations, key)?;
        let error = self.parse(text, &Value::Null).err()?;
        Some(format!("annotation {key} is invalid: {error}"))
    }
}

fn is_blank(field: &Value) -> bool {
    field.is_null() || *field == json!({})
}

/// Whether the zone manager has converted a resource, or created it for an upgraded site.
pub fn is_converted(resource: &dyn object::Object) -> bool {
    !object::annotation(resource, FORMAT_KEY).is_empty()
}

/// The step that derives the fields of an annotated resource. A damaged annotation leaves its field as it is, but for
/// the constraints: the zone manager derives those from the VM again when it misses them.
pub(super) fn open(resource: &mut Value) {
    let annotations = resource["metadata"]["annotations"].clone();
    let mut keys = Record::ALL
        .map(Record::annotation)
        .into_iter()
        .chain([ANNOTATED]);
    if is_converted(resource) || keys.all(|key| annotations[key].is_null()) {
        return;
    }
    resource["metadata"]["annotations"][ANNOTATED] = json!("true");
    for record in Record::ALL {
        let text = annotations[record.annotation()].as_str();
        let mut parsed = text.map_or(Ok(Value::Null), |text| record.parse(text, resource));
        if record == Record::Constraints && parsed.is_err() {
            parsed = Ok(Value::Null);
        }
        match (parsed, resource["spec"].as_object_mut()) {
            (Ok(field), Some(spec)) if is_blank(&field) => drop(spec.remove(record.field())),
            (Ok(field), Some(spec)) => drop(spec.insert(record.field().into(), field)),
            _ => {}
        }
    }
}

fn has_records(spec: &DRBDResourceSpec) -> bool {
    spec.options != Options::default()
        || spec.node_constraints != Constraints::default()
        || spec.node_move.is_some()
        || spec.restore.is_some()
}

/// Whether [`for_site`] may have to change this merge patch.
pub fn changes_a_record(patch: &Value) -> bool {
    Record::ALL
        .iter()
        .any(|it| patch["spec"].get(it.field()).is_some())
}

/// A merge patch of `live`, in the form in which that is stored. It must be sent with the resourceVersion of `live`.
///
/// Of the damaged annotations only the constraints are overwritten, because what the others held would be lost.
/// The site reports those, and the rest of the patch, such as a demotion, must not wait for that.
pub fn for_site(live: &DRBDResource, mut patch: Value) -> Value {
    let is_annotated = meta::entry(&live.metadata.annotations, ANNOTATED).is_some();
    // A resource with nothing but defaults has no annotation, whichever release its site has.
    if is_converted(&live.metadata) || !is_annotated && has_records(&live.spec) {
        return patch;
    }
    let mut spec = json!(live.spec);
    for record in Record::ALL {
        let fields = patch.get_mut("spec").and_then(Value::as_object_mut);
        if let Some(change) = fields.and_then(|it| it.remove(record.field()))
            && (record == Record::Constraints || record.damage(live).is_none())
        {
            let field = &mut spec[record.field()];
            json_patch::merge(field, &change);
            patch["metadata"]["annotations"][record.annotation()] = json!(record.print(field));
        }
    }
    patch
}

/// Gives a new resource the form that its site reads.
pub fn prepare(new: &mut DRBDResource, is_site_upgraded: bool) {
    let annotations = new.metadata.annotations.get_or_insert_default();
    if is_site_upgraded {
        annotations.insert(FORMAT_KEY.into(), FORMAT.to_string());
        return;
    }
    let spec = json!(new.spec);
    for record in Record::ALL {
        let text = record.print(&spec[record.field()]);
        annotations.extend(text.map(|text| (record.annotation().into(), text)));
    }
    (new.spec.options, new.spec.node_constraints) = Default::default();
    (new.spec.node_move, new.spec.restore) = (None, None);
}

/// The patch that converts a resource of an upgraded site. `stored` is as the API server has it. None until the site has stored
/// all that the annotations hold in the fields, which also shows that its CRD keeps them.
pub fn conversion(stored: &Value) -> Option<Value> {
    let mut opened = stored.clone();
    open(&mut opened);
    let resource: DRBDResource = serde_json::from_value(opened.clone()).ok()?;
    let is_damaged = Record::ALL.iter().any(|it| it.damage(&resource).is_some());
    if is_converted(stored) || is_damaged || opened != *stored {
        return None;
    }
    let mut annotations = json!({FORMAT_KEY: FORMAT.to_string(), ANNOTATED: null});
    for record in Record::ALL {
        annotations[record.annotation()] = Value::Null;
    }
    let version = &stored["metadata"]["resourceVersion"];
    Some(json!({"metadata": {"resourceVersion": version, "annotations": annotations}}))
}

/// Whether no process of a site needs the annotations. It takes the whole site, because a replica can move to any node.
/// `pods` and `leases` are those of the product's namespace.
pub fn is_upgraded(pods: &[Arc<Pod>], leases: &[Arc<Lease>]) -> bool {
    let leases = BTreeMap::from_iter(leases.iter().map(|it| (meta::name(&it.metadata), it)));
    let mut has_agent = false;
    for pod in pods {
        let component = meta::label(&pod.metadata, labels::COMPONENT);
        let is_agent = component == components::DRBD_NODE_AGENT;
        let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
        let has_ended = matches!(phase, Some("Failed" | "Succeeded"));
        if has_ended || !is_agent && component != components::WORKLOAD_CONTROL_PLANE {
            continue;
        }
        if is_old(pod) {
            return false;
        }
        // An image can also be named by its digest, so each agent that runs must confirm its format.
        if is_agent && phase == Some("Running") {
            let node = pod.spec.as_ref().and_then(|it| it.node_name.as_deref());
            let lease = leases.get(names::agent_lease(node.unwrap_or_default()).as_str());
            let report = lease.map_or("", |it| meta::annotation(&it.metadata, NODE_REPORT));
            let report: Value = serde_json::from_str(report).unwrap_or_default();
            if report[FIELD].as_i64() < Some(FORMAT) {
                return false;
            }
            has_agent = true;
        }
    }
    has_agent
}

/// The label has the chart's version, and the chart's values can name an older image.
fn is_old(pod: &Pod) -> bool {
    let containers = pod.spec.iter().flat_map(|it| &it.containers);
    let images = containers.filter_map(|it| it.image.as_deref()?.split('@').next());
    let tags = images.filter_map(|image| Some(image.rsplit_once(':')?.1));
    let label = meta::label(&pod.metadata, "app.kubernetes.io/version");
    tags.chain([label]).any(|it| OLD_VERSIONS.contains(&it))
}

#[cfg(test)]
mod tests;
