//! What other people and tools have on the clusters and in the stores, and what Ramen must not leave there.

use farshore_lab::lab::namespace;
use farshore_lab::objects::{annotation, name_of, namespace_of, text};
use farshore_ramen_lab::{App, BUCKET, FOREIGN, PV, PVC, SITES, VRG, marks};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use serde_json::{Value, json};

use super::RamenRun;
use crate::schedule::Refused;

/// The name of the foreign PVC.
const STRANGER: &str = "stranger";
/// The name of the PVC in a namespace that was added.
const ADDED: &str = "added";
/// What follows `<namespace>/<VRG>` in the foreign keys.
const FOREIGN_KEYS: [&str; 3] = [
    "/kube-objects/0/velero/backups/foreign/velero-backup.json",
    "/notes.txt",
    "-old/v1.PersistentVolume/foreign",
];

impl RamenRun {
    /// Begins or ends the refusal of some writes on a site.
    pub(super) async fn refuse(&self, site: &str, what: Refused, on: bool) -> Result<(), Broken> {
        let (group, resource, operations, allowed) = match what {
            Refused::Vrgs => (
                "ramendr.openshift.io",
                "volumereplicationgroups",
                json!(["CREATE", "UPDATE"]),
                "!request.userInfo.username.matches(':(klusterlet-work-sa|ramen-hub-access)$')",
            ),
            Refused::Claims => ("", "persistentvolumeclaims", json!(["CREATE"]), "false"),
        };
        let object = |kind: &str, spec: Value| {
            json!({
                "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": resource}, "spec": spec,
            })
        };
        let rule = json!({"apiGroups": [group], "apiVersions": ["*"], "operations": operations, "resources": [resource]});
        let validation = json!({"expression": if on { allowed } else { "true" }, "message": "changes are frozen"});
        let manifests = [
            object(
                "ValidatingAdmissionPolicy",
                json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]}),
            ),
            object(
                "ValidatingAdmissionPolicyBinding",
                json!({"policyName": resource, "validationActions": ["Deny"]}),
            ),
        ];
        retry(|| self.user.apply_each(site, &manifests)).await
    }

    /// Somebody creates a PVC that an application's selector matches, or deletes it again.
    pub(super) async fn foreign_claim(&self, n: usize, site: &str, on: bool) -> Result<(), Broken> {
        let app = &self.apps[n];
        let mut claim = claim(app, app.site_namespace(), STRANGER);
        claim["metadata"]["labels"][FOREIGN] = json!(on.to_string());
        if on {
            return retry(|| self.user.apply(site, &claim)).await;
        }
        // The application's owner does not know whose it is.
        self.delete_as_advised(n).await?;
        retry(|| self.user.apply(site, &claim)).await?;
        self.delete_claim(site, app.site_namespace(), STRANGER)
            .await
    }

    pub(super) async fn add_foreign_keys(&self) -> Result<(), Broken> {
        for site in SITES {
            for app in &self.apps {
                for rest in FOREIGN_KEYS {
                    let key = format!("{}/{}{rest}", app.namespace, app.name);
                    self.user.ramen.oracle.put_foreign_key(site, &key);
                }
            }
            let namespaces = self.user.objects(site, "Namespace", "");
            let labelled = json!({"metadata": {"labels": {FOREIGN: "true"}, "annotations": {format!("{FOREIGN}-on-{site}"): "true"}}});
            for name in self.apps.iter().map(App::site_namespace) {
                retry(|| async {
                    match namespaces.get(name).await? {
                        Value::Null => Ok(()),
                        _ => namespaces.patch(name, labelled.clone()).await.map(drop),
                    }
                })
                .await?;
            }
        }
        Ok(())
    }

    /// GitOps does not know the PVC, and no pod uses it.
    pub(super) async fn add_namespace(&self, n: usize, home: &str) -> Result<(), Broken> {
        let (app, added) = (&self.apps[n], added_namespace(&self.apps[n]));
        let manifests = [namespace(&added), claim(app, &added, ADDED)];
        retry(|| self.user.apply_each(home, &manifests)).await?;
        let both = json!({"protectedNamespaces": [app.site_namespace(), added]});
        retry(|| self.user.change(app, both.clone())).await
    }

    /// Deletes that PVC from a site that the application has left, as GitOps does with the others.
    pub(super) async fn remove_added_claim(&self, n: usize) -> Result<(), Broken> {
        let namespace = added_namespace(&self.apps[n]);
        let (key, left) = (format!("{namespace}/{ADDED}"), |vrg: &Value| {
            vrg["spec"]["replicationState"] == "secondary"
        });
        for site in SITES {
            let exists = self.checker().model().get(site, PVC, &key).is_some();
            if exists && self.look(site, VRG, n, left) {
                self.delete_claim(site, &namespace, ADDED).await?;
            }
        }
        Ok(())
    }

    /// Whether a PVC is in a namespace of an application.
    pub(super) fn is_in(&self, n: usize, claim: &Value) -> bool {
        let app = &self.apps[n];
        [app.site_namespace(), &added_namespace(app)].contains(&namespace_of(claim))
    }

    /// Nothing of Ramen's is left of a protection that was disabled. In the middle of a move the volumes and the stored keys are
    /// kept on purpose, and the keys also while a store is unreachable.
    pub(super) async fn has_released(&self) -> Result<(), Broken> {
        let disabled = self.state().disabled.clone();
        for (n, at_rest) in disabled {
            let app = &self.apps[n];
            let left = self.left_behind(n, at_rest).await;
            let mut left = left.map_err(|error| ("owners-choices", format!("{error:#}")))?;
            if at_rest && !self.state().hindered {
                let prefix = format!("{}/{}/", app.namespace, app.name);
                let keys = SITES.map(|site| self.user.ramen.store(site).keys(BUCKET, &prefix));
                let is_ours = |key: &String| !FOREIGN_KEYS.iter().any(|rest| key.ends_with(rest));
                left.extend(keys.into_iter().flatten().filter(is_ours));
            }
            invariant!(
                left.is_empty(),
                "owners-choices",
                "the protection of {} has left {}",
                app.name,
                left.join(", ")
            );
        }
        Ok(())
    }

    async fn left_behind(&self, n: usize, at_rest: bool) -> anyhow::Result<Vec<String>> {
        let (app, mut left) = (&self.apps[n], Vec::new());
        let placements = self
            .user
            .objects("hub", app.placement_kind(), &app.namespace);
        let mut theirs = vec![("hub", placements.get(&app.name).await?)];
        for site in SITES {
            for kind in ["ManifestWork", "ManagedClusterView"]
                .into_iter()
                .filter(|_| !self.checkpoint.direct)
            {
                let owner = "drplacementcontrol.ramendr.openshift.io/drpc-name";
                let all = self.user.objects("hub", kind, site).list("").await?;
                let ours = all
                    .iter()
                    .filter(|object| annotation(object, owner) == app.name);
                left.extend(ours.map(|object| format!("{kind} {site}/{}", name_of(object))));
            }
            let claims = self.user.objects(site, PVC, "").list("").await?;
            for claim in claims
                .into_iter()
                .filter(|claim| at_rest && self.is_in(n, claim))
            {
                if let Some(name) = claim["spec"]["volumeName"].as_str() {
                    theirs.push((site, self.user.objects(site, PV, "").get(name).await?));
                }
                theirs.push((site, claim));
            }
        }
        for (cluster, object) in &theirs {
            let (kind, name) = (text(&object["kind"]), name_of(object));
            let marks = marks(object).into_iter();
            left.extend(marks.map(|mark| format!("{mark} on {kind} {name} on {cluster}")));
        }
        Ok(left)
    }
}

fn added_namespace(app: &App) -> String {
    format!("{}-added", app.name)
}

/// A PVC that an application's selector matches.
fn claim(app: &App, namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": PVC, "metadata": {"namespace": namespace, "name": name, "labels": {"app": app.name}},
        "spec": {"storageClassName": app.classes[0], "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    })
}
