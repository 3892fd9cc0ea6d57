//! The ServiceAccounts on a site and their tokens on the hub: those of `--grant-access`, and of Ramen's transport `direct`.

use farshore_common::object::{self, name, namespace};
use farshore_ramen_api::meta::labels::CLUSTER_ACCESS;
use serde_json::{Value, json};

use crate::install::component::Component;
use crate::install::release::Change;
use crate::install::rollout::condition;
use crate::install::site::Site;
use crate::tsrctl::account;
use crate::tsrctl::token::Account;
use crate::{install, rest};

/// Where the installation guide puts the plans and their Secrets.
pub const PLANS_NAMESPACE: &str = "dr-plans";
/// The ServiceAccount that Ramen's chart creates on a site for the hub.
pub const RAMEN_ACCOUNT: &str = "ramen-hub-access";
/// The ServiceAccount of `charts/testudo-access.yaml`.
pub const TESTUDO_ACCOUNT: Account<'static> = Account {
    namespace: "testudo-access",
    name: "testudo",
};
/// The ServiceAccount of `charts/plan-access.yaml`.
pub const PLANS_ACCOUNT: Account<'static> = Account {
    namespace: farshore_plan_api::SITE_NAMESPACE,
    name: "plans",
};
pub const TESTUDO_ACCESS: &str = include_str!("../../charts/testudo-access.yaml");
pub const VELERO_INSTALLER: &str = include_str!("../../charts/testudo-velero-installer.yaml");
pub const PLAN_ACCESS: &str = include_str!("../../charts/plan-access.yaml");
/// Velero's namespace in the manifests.
pub const VELERO_NAMESPACE: &str = install::velero::DEFAULT_NAMESPACE;

/// The Secret on the hub in which `install` stores a component's credential for a site.
pub fn secret_name(component: Component, site: &str) -> String {
    match component {
        Component::SiteRecovery | Component::Testudo => format!("{site}-kubeconfig"),
        Component::Ramen | Component::Plans | Component::Console => site.into(),
    }
}

/// One component's access to one site.
pub struct Grant<'a> {
    hub: &'a Site,
    pub site: &'a Site,
    pub component: Component,
    manifests: Vec<Value>,
    /// The Secret on the hub, without its data.
    secret: Value,
    /// The hub has a credential already, which is kept.
    is_stored: bool,
    /// Testudo has a Cluster of this name.
    pub is_registered: bool,
    /// The namespace of the Velero that the site has, or that its Cluster names.
    pub velero: Option<String>,
    /// Testudo gets the permissions to install and upgrade Velero.
    pub installs_velero: bool,
}

impl<'a> Grant<'a> {
    /// Only reads. None for a component that gets its access in another way. Unless it `is_requested`, this only upgrades the
    /// access that the site has granted before.
    pub async fn plan(
        release: &'a Change,
        site: &'a Site,
        is_requested: bool,
        allow_velero_install: bool,
    ) -> anyhow::Result<Option<Self>> {
        let (hub, component, own) = (
            &release.target.site,
            release.target.component,
            &site.place.name,
        );
        let (manifests, home) = match component {
            Component::Testudo => (TESTUDO_ACCESS, release.release.namespace.as_str()),
            Component::Plans => (PLAN_ACCESS, PLANS_NAMESPACE),
            _ => return Ok(None),
        };
        let secret = secret_name(component, own);
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "namespace": home, "name": secret } });
        let stored = rest::get_opt(&hub.cluster.client, &rest::path_of(&secret)).await?;
        let mut grant = Self {
            hub,
            site,
            component,
            manifests: serde_saphyr::from_multiple(manifests)?,
            secret,
            is_stored: stored.is_some() || !is_requested,
            is_registered: false,
            velero: None,
            installs_velero: false,
        };
        if !is_requested && !is_bound(site, &grant.manifests).await? {
            return Ok(None);
        }
        if component == Component::Testudo {
            grant.find_velero(allow_velero_install).await?;
        }
        Ok(Some(grant))
    }

    /// Moves Testudo's Roles to Velero's namespace. A Cluster that exists has its own credential.
    async fn find_velero(&mut self, allow_install: bool) -> anyhow::Result<()> {
        let (site, api) = (self.site, farshore_testudo_api::API_VERSION);
        let path = format!("/apis/{api}/clusters/{}", site.place.name);
        let cluster = rest::found(rest::get(&self.hub.cluster.client, &path).await)?;
        let found = install::velero::find_namespace(&site.cluster.client).await;
        let found = found.map_err(|error| site.cluster.failed(error))?;
        self.is_registered = cluster.is_some();
        self.is_stored |= self.is_registered;
        self.velero = match &cluster {
            Some(cluster) => cluster["spec"]["veleroNamespace"]
                .as_str()
                .or(Some(VELERO_NAMESPACE)),
            None => found.as_deref(),
        }
        .map(Into::into);
        // The site's own Velero is never changed, so Testudo need not be an administrator there.
        let is_managed = cluster.is_some_and(|it| {
            condition(&it, "VeleroManaged")["reason"] != "InstalledByOthers"
                && it["spec"]["veleroInstall"].is_object()
        });
        let installer: Vec<Value> = serde_saphyr::from_multiple(VELERO_INSTALLER)?;
        self.installs_velero = (found.is_none() || is_managed)
            && (allow_install || is_bound(site, &installer).await?);
        if self.installs_velero {
            self.manifests.extend(installer);
        }
        let home = self.velero.as_deref().unwrap_or(VELERO_NAMESPACE);
        for manifest in &mut self.manifests {
            if namespace(manifest) == VELERO_NAMESPACE {
                manifest["metadata"]["namespace"] = home.into();
            }
        }
        Ok(())
    }

    pub fn secret_name(&self) -> &str {
        name(&self.secret)
    }

    pub fn json(&self) -> Value {
        let credential = if self.is_stored { "kept" } else { "created" };
        json!({ "component": self.component.name(), "cluster": self.site.place.name, "credential": credential })
    }

    pub fn outcome(&self) -> String {
        let credential = match self.is_stored {
            true => "its credential is kept".into(),
            false => format!("its token is in Secret {}", object::path(&self.secret)),
        };
        let (component, site) = (self.component.name(), &self.site.place.name);
        let extent = if self.installs_velero {
            ", also to install Velero"
        } else {
            ""
        };
        format!("access of {component} to cluster {site} granted{extent}; {credential}")
    }

    /// Comes before the operator's upgrade, because a new version may need more permissions.
    pub async fn apply(&self) -> anyhow::Result<()> {
        let site = &self.site.cluster;
        for role in self.manifests.iter().filter(|it| it["kind"] == "Role") {
            let made = install::namespace(site, namespace(role)).await;
            made.map_err(|error| site.failed(error))?;
        }
        account::apply(site, &self.manifests, "kubectl-dr").await
    }

    /// Stores a new token, unless the hub has a credential. The administrator's access is never stored.
    pub async fn store(&self) -> anyhow::Result<()> {
        let is_account = |it: &&Value| it["kind"] == "ServiceAccount" && !self.is_stored;
        let Some(it) = self.manifests.iter().find(is_account) else {
            return Ok(());
        };
        let file = account::kubeconfig(&self.site.cluster, namespace(it), name(it)).await?;
        let (hub, mut secret) = (&self.hub.cluster, self.secret.clone());
        secret["data"] = json!({ "kubeconfig": file });
        install::namespace(hub, namespace(&secret)).await?;
        rest::create_manifest(&hub.client, &secret).await?;
        Ok(())
    }
}

/// Whether a file of permissions was applied on the site, as its ClusterRoleBinding shows.
async fn is_bound(site: &Site, manifests: &[Value]) -> anyhow::Result<bool> {
    let Some(binding) = manifests
        .iter()
        .find(|it| it["kind"] == "ClusterRoleBinding")
    else {
        return Ok(false);
    };
    let found = rest::get_opt(&site.cluster.client, &rest::path_of(binding)).await;
    Ok(found.map_err(|error| site.cluster.failed(error))?.is_some())
}

/// Whether the release of Ramen's hub reaches the sites with kubeconfigs.
pub fn is_direct(hub: &Change) -> bool {
    hub.values["transport"] == "direct"
}

/// Stores a token of the ServiceAccount that Ramen's chart creates on a site for the hub, unless the Secret exists.
pub async fn store_for_ramen(hub: &Change, site: &Change) -> anyhow::Result<()> {
    let (client, from) = (&hub.target.site.cluster.client, &site.target.site);
    let metadata = json!({ "name": from.place.name, "namespace": hub.release.namespace, "labels": { CLUSTER_ACCESS: "true" } });
    let mut secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
    let stored = rest::get_opt(client, &rest::path_of(&secret)).await?;
    if stored.is_none() {
        let file =
            account::kubeconfig(&from.cluster, &site.release.namespace, RAMEN_ACCOUNT).await?;
        secret["data"] = json!({ "kubeconfig": file });
        rest::create_manifest(client, &secret).await?;
    }
    Ok(())
}
