//! What the sites' copies say that the hub had. Where two sites differ, the later copy counts: the other site was cut off.

use farshore_common::hub::rebuild::{Object, Rebuild};
use farshore_common::kind::Kind;
use farshore_common::meta;
use farshore_common::object::name;
use farshore_testudo_api::hub_copy::{InstanceCopy, name_of};
use farshore_testudo_api::points::KeptPoint;
use farshore_testudo_api::{DataSync, DisasterConfig, DisasterInstance};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::interrupted::{self, Backups};
use super::site::Found;
use crate::kinds::own::{
    CLUSTER, CONFIG, DATA_SYNC, GROUP, INSTANCE, POLICY, REPOSITORY, RESOURCE_SYNC, RUNTIME_CONFIG,
};

/// One instance with its syncs.
pub(super) struct Instance {
    pub object: Object,
    pub typed: DisasterInstance,
    pub syncs: Vec<Object>,
    pub replicas: Option<String>,
}

/// The hub's objects.
#[derive(Default)]
pub(super) struct Copied {
    /// The operator's namespace.
    pub namespace: String,
    /// All but the instances and their syncs.
    pub objects: Vec<Object>,
    pub instances: Vec<Instance>,
}

pub(super) fn typed<K: DeserializeOwned>(object: &Object) -> Option<K> {
    K::deserialize(&object.manifest).ok()
}

impl Copied {
    /// From the sites, the newest first.
    pub fn of(sites: &[Found], backups: &[Backups], plan: &mut Rebuild) -> Self {
        let home = sites.first().map_or("", |it| &it.index.namespace);
        let mut all = Self {
            namespace: home.into(),
            ..Self::default()
        };
        let of_cluster = [CLUSTER, CONFIG].map(|kind| (kind, ""));
        let of_namespace = [REPOSITORY, POLICY, GROUP, RUNTIME_CONFIG].map(|kind| (kind, home));
        let allowed = [&of_cluster[..], &of_namespace].concat();
        for (at, site) in sites.iter().enumerate() {
            for copied in &site.index.objects {
                let new = plan.admit(copied, &allowed);
                let new =
                    new.filter(|new| all.objects.iter().all(|it| it.address() != new.address()));
                all.objects.extend(new);
            }
            for name in &site.index.instances {
                let Some(mut instance) = all.instance(name, sites, plan) else {
                    continue;
                };
                // A later index of the same pair has decided already whether the instance still exists.
                let is_decided = all.of_kind::<DisasterConfig>(CONFIG).any(|config| {
                    let pair = [config.spec.source_cluster, config.spec.target_cluster];
                    instance.typed.spec.config == meta::name(&config.metadata)
                        && (sites[..at].iter())
                            .any(|later| pair.iter().any(|it| it == later.cluster()))
                });
                if !is_decided {
                    instance.distrust_unconfirmed_restore(backups, plan);
                    all.instances.push(instance);
                }
            }
        }
        all
    }

    /// The objects of a kind, as its type.
    pub fn of_kind<K: DeserializeOwned>(&self, kind: Kind) -> impl Iterator<Item = K> {
        let all = self.objects.iter().filter(move |it| it.kind == kind);
        all.filter_map(typed)
    }

    fn instance(&self, own: &str, sites: &[Found], plan: &mut Rebuild) -> Option<Instance> {
        let copies = sites.iter().filter_map(|site| site.copy(&name_of(own)));
        let copies = copies.filter_map(|it| Some((it.revision(), it.decode::<InstanceCopy>()?)));
        let home = self.namespace.as_str();
        let instance = copies.max_by_key(|(at, _)| *at).and_then(|(_, copy)| {
            let object = plan.admit(&copy.instance, &[(INSTANCE, home)])?;
            let syncs = [DATA_SYNC, RESOURCE_SYNC].map(|kind| (kind, home));
            let syncs = copy.syncs.iter().filter_map(|it| plan.admit(it, &syncs));
            Some(Instance {
                typed: typed(&object)?,
                syncs: syncs.map(|it| it.owned_by(object.address())).collect(),
                replicas: copy.replicas,
                object,
            })
        });
        if instance.is_none() {
            (plan.not_restored).push(format!("instance {own}, whose copy is missing or damaged"));
        }
        instance
    }
}

impl Instance {
    pub fn data_sync(&self) -> Option<DataSync> {
        typed(self.syncs.iter().find(|it| it.kind == DATA_SYNC)?)
    }

    /// The point of the restore that the hub had not finished.
    pub fn restoring_point(&self) -> Option<KeptPoint> {
        let point = self.typed.status.as_ref()?.restoring_point.as_ref()?;
        // Once the roles have changed, the point is production.
        if self.typed.restores_in_place() {
            return None;
        }
        self.typed.testable(point).ok().cloned()
    }

    fn distrust_unconfirmed_restore(&mut self, backups: &[Backups], plan: &mut Rebuild) {
        let point = if self.typed.standby_locked() {
            self.restoring_point()
        } else {
            None
        };
        let status = self.data_sync().and_then(|sync| sync.status);
        let sync = self.syncs.iter_mut().find(|it| it.kind == DATA_SYNC);
        if let (Some(mut status), Some(sync), Some((_, standby))) =
            (status, sync, self.typed.roles())
            && let Some(run) = match &point {
                Some(point) => interrupted::run_of_point(&status, standby, point),
                None => interrupted::run(&status, standby, backups),
            }
        {
            interrupted::record(&mut status, run);
            sync.manifest["status"] = json!(status);
            if point.is_some() {
                return;
            }
            plan.warnings.push(format!(
                "A restore of instance {} was not confirmed. A failover repeats it first, which needs the bucket.",
                name(&self.object.manifest)
            ));
        }
    }
}
