//! Records a lab, and restores its clusters from a recording.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use farshore_runtime::Clock;
use serde_json::{Value, json};

use super::{Lab, LabOptions};
use crate::objects::{items, label, name_of, text, uid_of};
use crate::recording::{Recording, parse};
use crate::servers::Server;
use crate::simulators::Sim;

const DEFINITION: &str = "CustomResourceDefinition";
const ONLY_EMBEDDED: &str = "only embedded API servers can be recorded and resumed";
/// Differs from the seed of every recorded lab, so that no uid is issued twice.
const SEED: u64 = 1000;
/// If this variable is set, the operators of every resumed lab die after each write of a migration.
const CRASH: &str = "FARSHORE_CRASH_MIGRATIONS";

impl LabOptions {
    /// Options of a lab that starts in the state of a recording, in virtual time.
    ///
    /// The recorded pods of our operators run nothing until they are replaced: their release is not in this program.
    pub fn resuming(recording: &Recording) -> Result<Self> {
        Ok(Self {
            clock: Clock::virtual_from(parse(recording.get("time"))?),
            recording: Some(recording.clone()),
            ..Self::virtual_time(SEED)
        })
    }
}

impl Lab {
    /// The state of the lab now. On one thread nothing runs meanwhile, so it is what a crash of every process would leave.
    pub fn record(&self) -> Result<Recording> {
        let mut recording = Recording::default();
        recording.insert("time", json!(self.clock.now()));
        for (name, cluster) in &self.clusters {
            let mut dump = cluster.server.embedded().context(ONLY_EMBEDDED)?.dump();
            dump.retain(|key, object| {
                let built_in = label(object, "kubernetes.io/bootstrapping") == "rbac-defaults";
                !built_in && !key.starts_with("events/")
            });
            for definition in dump.values_mut().filter(|o| o["kind"] == DEFINITION) {
                let mut spec = definition["spec"].take();
                remove_descriptions(&mut spec);
                recording.add("definitions", [(name_of(definition).into(), spec)]);
            }
            recording.add(&format!("{name}/api"), dump);
            if let Some(apps) = &cluster.sim.apps {
                recording.add(&format!("{name}/apps"), apps.dump());
            }
        }
        for (name, bucket, store) in &self.stores {
            recording.record_bucket(name, store, bucket);
        }
        self.plugins().for_each(|p| p.record(&mut recording));
        Ok(recording)
    }

    /// The recorded pods on a cluster that run an operator of ours.
    pub fn operator_pods<'a>(&self, recording: &'a Recording, cluster: &str) -> Vec<&'a Value> {
        let is_ours = |container: &Value| self.processes.has_program(text(&container["image"]));
        let mut pods = recording.objects(cluster, "Pod");
        pods.retain(|pod| items(&pod["spec"]["containers"]).any(is_ours));
        pods.retain(|pod| !is_of_job(pod));
        pods
    }

    /// Whether the lab was resumed from a recording.
    pub fn is_resumed(&self) -> bool {
        self.recording.is_some()
    }

    /// The state of the lab now, if it was resumed from a recording.
    pub fn record_if_resumed(&self) -> Result<Option<Recording>> {
        self.recording.as_ref().map(|_| self.record()).transpose()
    }
}

fn is_of_job(pod: &Value) -> bool {
    items(&pod["metadata"]["ownerReferences"]).any(|owner| owner["kind"] == "Job")
}

/// Fills a cluster before its simulators start.
pub(super) fn restore(recording: &Recording, server: &Server, sim: &Sim) -> Result<()> {
    let name = &sim.cluster;
    let mut dump = BTreeMap::new();
    for (key, object) in recording.below(&format!("{name}/api")) {
        let mut object = object.clone();
        if object["kind"] == DEFINITION {
            let spec = recording.get(&format!("definitions/{}", name_of(&object)));
            object["spec"] = spec.clone();
        }
        dump.insert(key.to_owned(), object);
    }
    server.embedded().context(ONLY_EMBEDDED)?.load(dump);
    for pod in recording.objects(name, "Pod") {
        if let Ok(address) = text(&pod["status"]["podIP"]).parse() {
            sim.addresses.reserve(uid_of(pod), address);
        }
        sim.processes.keep_idle(uid_of(pod));
    }
    if std::env::var_os(CRASH).is_some() {
        sim.processes.migration_crashes().turn_on();
    }
    let apps = recording.below(&format!("{name}/apps"));
    sim.apps.as_ref().map_or(Ok(()), |own| own.load(&apps))
}

fn remove_descriptions(schema: &mut Value) {
    match schema {
        Value::Object(fields) => {
            fields.retain(|key, value| key != "description" || !value.is_string());
            fields.values_mut().for_each(remove_descriptions);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_descriptions),
        _ => {}
    }
}
