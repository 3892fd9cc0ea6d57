//! DRBD's part of a [`Recording`](farshore_lab::recording::Recording).

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use farshore_lab::objects::text;
use farshore_lab::recording::parse;
use farshore_lab::storage::DISK_IMAGE;
use farshore_site_recovery_core::drbd::model::ResourceConfig;
use serde_json::{Value, json};

use super::bitmap::Bitmap;
use super::kernel::behind;
use super::state::Place;
use super::{Drbd, Metadata};

impl Drbd {
    /// The resources that are up, under `resources/`. Connections are left out: loaded peers find each other at once.
    pub(crate) fn dump(&self) -> BTreeMap<String, Value> {
        let state = self.shared.lock();
        let mut dump = BTreeMap::from([("last-number".into(), json!(state.last_number))]);
        for ((Place { cluster, node }, name), resource) in &state.resources {
            let mut config = json!(resource.config);
            config["sharedSecret"] = json!(resource.config.shared_secret.reveal());
            let entry = json!({
                "cluster": cluster, "node": node, "config": config,
                "role": resource.role, "wantsPeer": resource.wants_peer,
            });
            dump.insert(format!("resources/{cluster}/{name}"), entry);
        }
        dump
    }

    /// Brings dumped resources up on their volumes, as if their nodes had never stopped.
    pub(crate) fn load(&self, dump: &BTreeMap<&str, &Value>) -> Result<()> {
        self.shared.change(|state| {
            for (key, entry) in dump {
                if *key == "last-number" {
                    state.last_number = parse(entry)?;
                    continue;
                }
                let place = Place::new(text(&entry["cluster"]), text(&entry["node"]));
                let config: ResourceConfig = parse(&entry["config"])?;
                let volume = |device: &str| {
                    let found = behind(&self.shared.storage, &place.cluster, device);
                    let found = found.map(|(_, volume)| volume);
                    found.with_context(|| format!("the recording has no volume for {device}"))
                };
                let meta = volume(&config.meta_disk)?;
                // Attaching takes the metadata of a Primary for that of a crashed one, so it is put back.
                let metadata = meta.driver_state(|slot: &mut Option<Metadata>| slot.clone());
                state.adjust(&place, &config, volume(&config.disk)?, meta.clone())?;
                meta.driver_state(|slot: &mut Option<Metadata>| *slot = metadata);
                for device in [&config.disk, &config.meta_disk] {
                    if device.ends_with(DISK_IMAGE) {
                        state
                            .node(&place)
                            .loops
                            .insert(device.clone(), config.name.clone());
                    }
                }
                if let Some(resource) = state.resources.get_mut(&(place, config.name)) {
                    resource.role = parse(&entry["role"])?;
                    resource.wants_peer = parse(&entry["wantsPeer"])?;
                }
            }
            Ok(())
        })
    }
}

impl Metadata {
    /// Writes under way are left out: none of them was acknowledged.
    pub(crate) fn dump(&self) -> Value {
        let (mut rest, mut dirty) = (self.dirty.clone(), Vec::new());
        while let Some((from, to)) = rest.first() {
            dirty.push([from, to]);
            rest.unset(from, to);
        }
        json!({
            "generations": [self.current, self.bitmap, self.history[0], self.history[1]],
            "blocks": self.agreed_blocks, "disk": self.disk, "dirty": dirty,
            "primary": self.primary, "crashedPrimary": self.crashed_primary, "lastPrimary": self.last_primary,
        })
    }

    pub(crate) fn load(entry: &Value) -> Result<Self> {
        let [current, bitmap, older, oldest] = parse(&entry["generations"])?;
        let mut dirty = Bitmap::default();
        for [from, to] in parse::<Vec<[u64; 2]>>(&entry["dirty"])? {
            dirty.set(from, to);
        }
        Ok(Self {
            current,
            bitmap,
            history: [older, oldest],
            disk: parse(&entry["disk"])?,
            dirty,
            primary: parse(&entry["primary"])?,
            crashed_primary: parse(&entry["crashedPrimary"])?,
            last_primary: parse(&entry["lastPrimary"])?,
            ..Self::fresh(parse(&entry["blocks"])?)
        })
    }
}
