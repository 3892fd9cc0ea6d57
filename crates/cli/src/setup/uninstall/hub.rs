//! What a component has on the hub.

use farshore_common::hub::{NAMESPACE as IDENTITY_NAMESPACE, RECORD};
use farshore_common::object::{finalizers, is_deleted, items, name, namespace, text};
use serde_json::Value;

use super::super::access::PLANS_NAMESPACE;
use super::kinds::{self, Role};
use super::objects::Level;
use super::read::{self, Scope};
use super::removal::{Removal, Stage, title};
use super::{namespaces, objects, secrets};
use crate::install::component::Component;
use crate::install::credentials::{self, Source};
use crate::install::site::Site;

/// What the sites' part needs to know of the hub.
pub struct OnHub {
    pub component: Component,
    /// Whether the operator is removed, or is not installed.
    pub is_ours: bool,
    /// The sites that its objects name.
    members: Vec<Member>,
}

/// A site as an object of the hub knows it.
struct Member {
    name: String,
    /// Empty if the object does not record it.
    uid: String,
    object: String,
}

impl Member {
    fn is(&self, site: &str, uid: &str) -> bool {
        if self.uid.is_empty() {
            self.name == site
        } else {
            self.uid == uid
        }
    }
}

impl OnHub {
    /// Whether an object of this hub names the site.
    pub fn manages(&self, site: &Site, uid: &str) -> bool {
        self.members.iter().any(|it| it.is(&site.place.name, uid))
    }
}

fn members(object: &Value) -> Vec<Member> {
    let member = |name: &str, uid: &Value| Member {
        name: name.into(),
        uid: text(uid).into(),
        object: title(object),
    };
    let status = &object["status"];
    match text(&object["kind"]) {
        "Cluster" => vec![member(name(object), &status["clusterUID"])],
        "DRCluster" => vec![member(name(object), &status["clusterID"])],
        "ProtectionZone" | "RecoveryPlan" => {
            let known = |(site, _): (&str, Source)| {
                let probe = items(&status["clusters"]).find(|it| it["name"] == site);
                member(site, probe.map_or(&Value::Null, |it| &it["clusterUID"]))
            };
            credentials::of_sites(object)
                .into_iter()
                .map(known)
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Why the sites that were given, each with its identity, do not cover a member.
fn missing_site(member: &Member, given: &[(&str, &str)]) -> Option<String> {
    let Member { name, object, .. } = member;
    if given.iter().any(|(site, uid)| member.is(site, uid)) {
        None
    } else if given.iter().any(|(site, _)| site == name) {
        Some(format!(
            "The context of --site {name} leads to another cluster than {object} knows by that name. Write --site {name}=CONTEXT"
        ))
    } else {
        Some(format!(
            "Cluster {name} would keep its part of the installation. Add --site {name}. If it is lost for good, see docs/install/uninstall.md"
        ))
    }
}

pub async fn plan<'a>(
    scope: &Scope<'a>,
    component: Component,
    removal: &mut Removal<'a>,
) -> anyhow::Result<OnHub> {
    let (hub, package) = (scope.hub, component.package());
    let found = objects::installation(hub, package).await?;
    let user = objects::remaining_user(hub, component, &found).await?;
    let mut definitions = objects::definitions(hub, package).await?;
    if !found.has_operator {
        objects::ignore_other_products(&mut definitions, user.as_deref());
    }
    objects::plan_blockers(hub, &definitions, Level::Hub, removal);
    let all = Vec::from_iter(definitions.iter().flat_map(|it| &it.objects));
    let members = Vec::from_iter(all.iter().flat_map(|it| members(it)));
    let given = Vec::from_iter((scope.sites.iter()).map(|(site, uid)| (&*site.place.name, &**uid)));
    for why in members.iter().filter_map(|it| missing_site(it, &given)) {
        removal.block(why);
    }
    let needs_operator = |it: &&&Value| !found.has_operator && !finalizers(**it).is_empty();
    if let Some(object) = all.iter().find(needs_operator) {
        let install = format!("install {} --registry REGISTRY", component.name());
        removal.block(format!(
            "{} needs its operator to clean up, which is not installed. Run: {}",
            title(object),
            hub.place.command(&install)
        ));
    }
    let ramendr = objects::ramendr(hub, component).await?;
    for object in &all {
        match (kinds::role_of(object), &ramendr) {
            (Role::Deleted(Stage::Pairings | Stage::Registrations), Some(_)) => {
                removal.keep(hub, format!("{}: RamenDR may need it.", title(object)));
            }
            (Role::Deleted(stage), _) => plan_object(hub, stage, object, removal),
            _ => {}
        }
        if kinds::publishes_names(object) {
            let sentence = format!(
                "The DNSEndpoint of {}: external-dns might delete its names with it.",
                title(object)
            );
            removal.keep(hub, sentence);
        }
    }
    secrets::plan_credentials(scope, component, &found.namespace, &all, removal).await?;
    secrets::plan_keys(hub, component, &found, &all, user.as_deref(), removal).await?;
    for zone in all.iter().filter(|it| it["kind"] == "ProtectionZone") {
        namespaces::plan_marked(hub, namespace(*zone), component, removal).await?;
    }
    for store in all.iter().filter(|it| it["kind"] == "StorageRepository") {
        let bucket = text(&store["spec"]["bucket"]);
        let sentence = format!(
            "Testudo's backups in the bucket {bucket}, and the standby copies on the sites."
        );
        removal.keep(hub, sentence);
    }
    namespaces::plan_earlier(hub, component, removal).await?;
    if component == Component::Plans {
        namespaces::plan(hub, PLANS_NAMESPACE, removal).await?;
    }
    objects::plan_release(hub, package, &found, removal).await?;
    objects::plan_definitions(hub, definitions, user.as_deref(), removal);
    Ok(OnHub {
        component,
        is_ours: found.other_installer.is_none(),
        members,
    })
}

fn plan_object<'a>(hub: &'a Site, stage: Stage, object: &Value, removal: &mut Removal<'a>) {
    match read::deployer(object) {
        Some(tool) if !is_deleted(object) => removal.block(format!(
            "{tool} manages {}, and would create it again. Remove it from its source.",
            title(object)
        )),
        _ => removal.delete(hub, stage, object.clone()),
    }
}

/// The hub's identity and epoch, which all components share.
pub async fn plan_identity<'a>(hub: &'a Site, removal: &mut Removal<'a>) -> anyhow::Result<()> {
    let lease = ("coordination.k8s.io/v1", "Lease");
    for record in read::named(hub, lease, IDENTITY_NAMESPACE, RECORD).await? {
        removal.delete(hub, Stage::ReleaseRoles, record);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_site_of_the_hub_must_be_given_with_its_own_context() {
        let zone = json!({
            "kind": "ProtectionZone",
            "spec": {"clusters": [{"name": "east", "kubeconfigSecretRef": {"name": "a"}}]},
            "status": {"clusters": [{"name": "east", "clusterUID": "1"}]},
        });
        let why = |given| missing_site(&members(&zone)[0], &[given]).unwrap_or_default();
        assert_eq!(why(("east", "1")), "");
        assert!(why(("east", "2")).contains("another cluster"));
        assert!(why(("west", "2")).contains("Add --site east"));
    }
}
