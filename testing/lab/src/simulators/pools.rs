//! The pools behind the lab's storage classes: one for each class, or one on each node if its volumes are local.
//!
//! Volumes and clones count at their full size. In a local pool snapshots do too, as in TopoLVM. In a shared pool they
//! take no room, but a full pool refuses them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use farshore_common::quantity;
use serde_json::Value;

use crate::objects::{name_of, text};
use crate::profile::Profile;

/// One pool and its limits.
#[derive(Clone, PartialEq)]
pub(super) struct Pool {
    class: String,
    node: Option<String>,
    size: Option<u64>,
    snapshots_per_volume: Option<usize>,
}

impl Pool {
    /// The parameters `poolSize` and `maxSnapshots` of a class replace the profile's limits.
    pub(super) fn new(profile: Profile, class: &Value, node: Option<&str>) -> Self {
        let (figures, parameters) = (profile.figures(), &class["parameters"]);
        let size = quantity::bytes(text(&parameters["poolSize"])).map(i64::unsigned_abs);
        let snapshots = text(&parameters["maxSnapshots"]).parse().ok();
        Self {
            class: name_of(class).into(),
            node: node.map(Into::into),
            size: size.or(if node.is_some() {
                figures.node_pool
            } else {
                figures.shared_pool
            }),
            snapshots_per_volume: snapshots.or(figures.snapshots_per_volume),
        }
    }
}

#[derive(Clone)]
struct Allocation {
    pool: Pool,
    bytes: u64,
    snapshot_of: Option<String>,
}

/// By the name of the volume or the handle of the snapshot.
type Allocations = BTreeMap<String, Allocation>;

/// What the pools of one cluster hold. Errors are a driver's messages.
#[derive(Default)]
pub(crate) struct Pools(Mutex<Allocations>);

impl Pools {
    fn allocations(&self) -> MutexGuard<'_, Allocations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_room(&self, pool: &Pool, volume: &str, bytes: u64) -> bool {
        check_room(&self.allocations(), pool, volume, bytes).is_ok()
    }

    pub(super) fn allocate(&self, pool: Pool, volume: &str, bytes: u64) -> Result<(), String> {
        let mut all = self.allocations();
        check_room(&all, &pool, volume, bytes)?;
        all.insert(
            volume.into(),
            Allocation {
                pool,
                bytes,
                snapshot_of: None,
            },
        );
        Ok(())
    }

    /// A volume that was made by hand is in no pool, and has no limits.
    pub(super) fn grow(&self, volume: &str, bytes: u64) -> Result<(), String> {
        let present = self.allocations().get(volume).cloned();
        present.map_or(Ok(()), |present| self.allocate(present.pool, volume, bytes))
    }

    pub(super) fn snapshot(&self, volume: &str, handle: &str) -> Result<(), String> {
        let mut all = self.allocations();
        let Some(Allocation { pool, bytes, .. }) = all.get(volume).cloned() else {
            return Ok(());
        };
        let snapshot_of = Some(volume.to_owned());
        if let Some(most) = pool.snapshots_per_volume
            && all
                .values()
                .filter(|a| a.snapshot_of == snapshot_of)
                .count()
                >= most
        {
            return Err(format!(
                "volume {volume} has reached its limit of {most} snapshots"
            ));
        }
        let bytes = if pool.node.is_some() { bytes } else { 0 };
        check_room(&all, &pool, handle, bytes.max(1))?;
        all.insert(
            handle.into(),
            Allocation {
                pool,
                bytes,
                snapshot_of,
            },
        );
        Ok(())
    }

    pub(super) fn free(&self, name: &str) {
        self.allocations().remove(name);
    }
}

fn check_room(all: &Allocations, pool: &Pool, name: &str, bytes: u64) -> Result<(), String> {
    let Some(size) = pool.size else { return Ok(()) };
    let others = all
        .iter()
        .filter(|(other, a)| *other != name && a.pool == *pool);
    if bytes > size.saturating_sub(others.map(|(_, a)| a.bytes).sum()) {
        return Err(format!(
            "rpc error: code = ResourceExhausted desc = no space left in the pool of {}",
            pool.class
        ));
    }
    Ok(())
}
