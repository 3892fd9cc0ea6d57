//! OpenShift's internal registry lets pods pull only the images of their own project, unless a role allows more.

use farshore_common::internal_registry::path_of;
use farshore_common::object::text;
use serde_json::json;

use super::zone::Zone;
use crate::exit::Exit;
use crate::install::component::Component;
use crate::install::release::Change;
use crate::install::site::Site;
use crate::{output, rest};

/// Stands for the namespaces that are not known yet: those of zones and of VMs, whose anchors pull there.
const ANY_NAMESPACE: &str = "default";

/// Refuses a first installation whose pods may not pull their images. An upgrade only warns: its namespaces may have been
/// allowed one by one. Only reads.
pub(super) async fn review(
    changes: &[Change],
    sites: &[Site],
    zone: Option<&Zone<'_>>,
    skip_checks: bool,
) -> anyhow::Result<()> {
    let (mut problems, mut is_new) = (Vec::new(), false);
    for change in changes {
        let of_release = text(&change.values["image"]["registry"]);
        let (namespace, other_sites) = match change.target.component {
            Component::SiteRecovery => (ANY_NAMESPACE, sites),
            _ => (change.release.namespace.as_str(), &[][..]),
        };
        let mut pulls = vec![(&change.target.site, of_release)];
        for site in other_sites {
            let own = zone.and_then(|zone| zone.registry(&site.place.name));
            pulls.push((site, own.unwrap_or(of_release)));
        }
        for (site, registry) in pulls {
            let Some(project) = path_of(registry) else {
                continue;
            };
            if may_pull(site, namespace, project).await? {
                continue;
            }
            is_new |= change.is_new();
            let binding = format!(
                "-n {project} create rolebinding farshore-image-pullers --clusterrole=system:image-puller --group=system:serviceaccounts"
            );
            let problem = format!("\n  {}: {}", site.place.name, site.place.run(&binding));
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    let fact = "pods of other namespaces may not pull the images from the internal registry";
    let problems = problems.concat();
    if is_new && !skip_checks {
        return Err(Exit::Refused.because(format!(
            "nothing was changed, because {fact}. Allow that for all images of the project, or add --skip-checks:{problems}"
        )));
    }
    output::note(&format!(
        "warning: {fact}. To allow that for all images of the project:{problems}"
    ));
    Ok(())
}

/// Asks what the registry would ask.
async fn may_pull(site: &Site, namespace: &str, project: &str) -> anyhow::Result<bool> {
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview",
        "spec": {
            "user": format!("system:serviceaccount:{namespace}:default"),
            "groups": ["system:authenticated", "system:serviceaccounts", format!("system:serviceaccounts:{namespace}")],
            "resourceAttributes": {
                "namespace": project, "verb": "get",
                "group": "image.openshift.io", "resource": "imagestreams", "subresource": "layers",
            },
        },
    });
    let response = rest::create_manifest(&site.cluster.client, &review).await;
    let response = response.map_err(|error| site.cluster.failed(error))?;
    Ok(response["status"]["allowed"] == true)
}
