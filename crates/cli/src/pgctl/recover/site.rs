//! Reads a site for `pgctl recover`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use farshore_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_api::{DRBDResource, ProtectionGroup};
use farshore_plan_api::{COPY, SITE_NAMESPACE};
use farshore_plan_core::copies::PlanCopy;
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::recovery;
use farshore_site_recovery_core::zone::hand_over::Record;
use kube::Resource;
use serde::de::DeserializeOwned;

use super::ramen;
use super::restore::warn_of_missing_copy;
use super::testudo::{self, Found};
use crate::cluster::{Access, Cluster};
use crate::exit::Exit;
use crate::pgctl::session::Hub;
use crate::tsrctl::identity;
use crate::{output, rest};

/// A site that has not responded by then counts as lost.
const FIRST_RESPONSE: Duration = Duration::from_secs(5);

pub struct Site {
    pub cluster: Cluster,
    /// UID of its namespace kube-system.
    pub uid: String,
    /// The file that was named, if no context was.
    pub file: Option<PathBuf>,
    /// Annotations of the product's namespace.
    pub claim: BTreeMap<String, String>,
    pub found: recovery::Site,
    pub testudo: Option<Found>,
    pub ramen: Option<ramen::Found>,
    pub plans: Vec<PlanCopy>,
}

/// A file's name may have a colon, and so may a context's.
fn access(from: &str, hub: &Access) -> Access {
    let ends = from
        .match_indices(':')
        .map(|(at, _)| at)
        .chain([from.len()]);
    let Some(end) = ends.rev().find(|end| Path::new(&from[..*end]).is_file()) else {
        return Access {
            kubeconfig: hub.kubeconfig.clone(),
            context: Some(from.into()),
        };
    };
    Access {
        kubeconfig: Some(from[..end].into()),
        context: from.get(end + 1..).map(Into::into),
    }
}

impl Site {
    pub async fn read(from: &str, hub: &Hub) -> anyhow::Result<Self> {
        let access = access(from, &hub.access());
        let cluster = access.connect(&format!("--from {from}")).await?;
        let Ok(uid) = tokio::time::timeout(FIRST_RESPONSE, identity(&cluster)).await else {
            return Err(Exit::Unreachable.because(format!(
                "{} ({}) timed out after {} s",
                cluster.name,
                cluster.server(),
                FIRST_RESPONSE.as_secs()
            )));
        };
        let uid = uid.map_err(|error| cluster.failed(error))?;
        let read = async {
            let namespace = format!("{}/{WORKLOAD_NAMESPACE}", rest::NAMESPACES);
            let mirrors = format!("?labelSelector={}", mirror_selector().replace('=', "%3D"));
            futures::try_join!(
                rest::get_opt(&cluster.client, &namespace),
                all::<DRBDResource>(&cluster, ""),
                all::<ProtectionGroup>(&cluster, &mirrors),
                testudo::read(&cluster),
                ramen::read(&cluster),
                plans_of(&cluster),
            )
        };
        let (namespace, resources, mirrors, testudo, ramen, plans) =
            read.await.map_err(|error| cluster.failed(error))?;
        let claim = namespace.unwrap_or_default()["metadata"]["annotations"].take();
        let claim: BTreeMap<String, String> = serde_json::from_value(claim).unwrap_or_default();
        Ok(Self {
            found: recovery::Site {
                zone: claim
                    .get(annotations::OWNER_ZONE)
                    .cloned()
                    .unwrap_or_default(),
                record: Record::of(&claim),
                resources,
                mirrors,
            },
            file: access.kubeconfig.filter(|_| access.context.is_none()),
            cluster,
            uid,
            claim,
            testudo,
            ramen,
            plans,
        })
    }
}

/// A cluster that does not serve the kind has none.
async fn all<K>(cluster: &Cluster, query: &str) -> kube::Result<Vec<K>>
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    match rest::list(&cluster.client, &(K::url_path(&(), None) + query)).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
        listed => rest::all_typed(listed?),
    }
}

/// The copies on a site. A credential that is only enough for one engine sees none.
async fn plans_of(site: &Cluster) -> kube::Result<Vec<PlanCopy>> {
    let path = format!(
        "{}/{SITE_NAMESPACE}/configmaps?labelSelector={COPY}",
        rest::NAMESPACES
    );
    match rest::list(&site.client, &path).await {
        Err(kube::Error::Api(status)) if status.code == 403 => {
            output::note(&format!(
                "note: {} may not list ConfigMaps in {SITE_NAMESPACE}, so plans are not looked for there.",
                site.name
            ));
            Ok(Vec::new())
        }
        listed => {
            let maps = listed?;
            let copies = Vec::from_iter(maps.iter().filter_map(PlanCopy::of));
            if copies.len() < maps.len() {
                warn_of_missing_copy(site, "one of its plans", "losing-the-hub");
            }
            Ok(copies)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_a_file_a_file_with_a_context_or_a_context() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a:b");
        std::fs::write(&file, "").unwrap();
        let hub = Access::default();
        let parts = |from: String| {
            let access = access(&from, &hub);
            (access.kubeconfig, access.context)
        };
        let typed = file.display();
        assert_eq!(parts(format!("{typed}")), (Some(file.clone()), None));
        assert_eq!(
            parts(format!("{typed}:api:6443")),
            (Some(file.clone()), Some("api:6443".into()))
        );
        assert_eq!(parts("api:6443".into()), (None, Some("api:6443".into())));
    }
}
