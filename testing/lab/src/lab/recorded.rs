//! The objects of each cluster, and the pods on its nodes.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Recording;
use crate::engine::Server;
use crate::lab::{CLUSTERS, Lab};
use crate::objects::{Objects, items, label, name_of, text};
use crate::processes::our_image;
use crate::sim::Sim;

const DEFINITION: &str = "CustomResourceDefinition";
const ONLY_EMBEDDED: &str = "only embedded API servers can be recorded and resumed";

/// The kinds that the oracles follow. Each comes after those that it is judged by.
const JUDGED: &str = "PodVolumeBackup DataSync DisasterInstance PersistentVolume PersistentVolumeClaim Pod \
    VolumeAttachment VolumeGroupReplication VolumeReplicationGroup DRPlacementControl PlacementDecision";

impl Recording {
    pub(super) fn record_clusters(&mut self, lab: &Lab) -> Result<()> {
        for (name, cluster) in &lab.clusters {
            let mut dump = cluster.server.embedded().context(ONLY_EMBEDDED)?.dump();
            dump.retain(|key, object| {
                let built_in = label(object, "kubernetes.io/bootstrapping") == "rbac-defaults";
                !built_in && !key.starts_with("events/")
            });
            for definition in dump.values_mut().filter(|o| o["kind"] == DEFINITION) {
                let mut spec = definition["spec"].take();
                remove_descriptions(&mut spec);
                self.add("definitions", [(name_of(definition).into(), spec)]);
            }
            self.add(&format!("{name}/api"), dump);
            if let Some(apps) = &cluster.sim.apps {
                self.add(&format!("{name}/apps"), apps.dump());
            }
        }
        Ok(())
    }

    /// Fills a cluster before its simulators start.
    pub(crate) fn restore_cluster(&self, server: &Server, sim: &Sim) -> Result<()> {
        let name = &sim.cluster;
        let mut dump = BTreeMap::new();
        for (key, object) in self.below(&format!("{name}/api")) {
            let mut object = object.clone();
            if object["kind"] == DEFINITION {
                let spec = self.get(&format!("definitions/{}", name_of(&object)));
                object["spec"] = spec.clone();
            }
            dump.insert(key.to_owned(), object);
        }
        server.embedded().context(ONLY_EMBEDDED)?.load(dump);
        for pod in self.objects(name, "Pod") {
            if let Ok(address) = text(&pod["status"]["podIP"]).parse() {
                sim.addresses.reserve(uid(pod), address);
            }
        }
        for pod in self.operator_pods(name) {
            sim.processes.keep_idle(uid(pod));
        }
        let apps = self.below(&format!("{name}/apps"));
        sim.apps.as_ref().map_or(Ok(()), |own| own.load(&apps))
    }

    /// The objects of a kind on a cluster.
    pub fn objects(&self, cluster: &str, kind: &str) -> Vec<&Value> {
        let all = self.below(&format!("{cluster}/api")).into_values();
        all.filter(|object| object["kind"] == kind).collect()
    }

    /// The pods on a cluster that run a process of ours.
    pub fn operator_pods(&self, cluster: &str) -> Vec<&Value> {
        let is_ours = |container: &Value| our_image(text(&container["image"])).is_some();
        let mut pods = self.objects(cluster, "Pod");
        pods.retain(|pod| items(&pod["spec"]["containers"]).any(is_ours));
        pods
    }

    /// Shows the oracle of a resumed lab the objects that it has not seen being written.
    ///
    /// Its verdicts so far are dropped, because it knew nothing of what came before them.
    pub(crate) fn brief_oracle(&self, lab: &Lab) {
        for kind in JUDGED.split_whitespace().filter_map(Objects::known) {
            for cluster in CLUSTERS {
                for object in self.objects(cluster, kind) {
                    if let Ok(testudo) = lab.testudo() {
                        testudo.oracle.see(cluster, kind, object);
                    } else if let Ok(ramen) = lab.ramen() {
                        ramen.oracle.see(cluster, kind, object, false);
                    }
                }
            }
        }
        if let Ok(testudo) = lab.testudo() {
            testudo.oracle.take_violations();
        } else if let Ok(ramen) = lab.ramen() {
            ramen.oracle.take_violations();
        }
    }
}

fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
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
