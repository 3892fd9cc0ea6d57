//! Creating, editing and deleting a plan. The page holds only its YAML, so that plans have one parser.

use farshore_client::{dependents, rest};
use farshore_common::object::name;
use farshore_common::{Seen, merge_patch, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::RecoveryPlanSpec;
use farshore_plan_core::validate;
use farshore_workloads::board::objects::path_in;
use farshore_workloads::board::plans::{self, PlanStep};
use farshore_workloads::new_plan::NewPlan;
use farshore_workloads::{git, response_types};
use http::StatusCode;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ObjectMeta;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::edit::{self, Edit};
use super::manifest::Manifest;
use crate::api::Call;
use crate::api::endpoints::Written;
use crate::api::plan::snapshot_if_ready;
use crate::api::read::ensure_complete;
use crate::error::{ApiError, Result};
use crate::hub;

/// The sites of a new plan.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanSites {
    /// The cluster that runs the workloads.
    from: String,
    to: String,
    /// Keeps a copy on each site, with the Secret of the site's name. Without it, the plan is lost with the hub.
    copied: bool,
}

/// The text in the editor.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanText {
    yaml: String,
    /// Made before the plan is judged.
    edit: Option<Edit>,
}

/// A plan to create.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanCreation {
    yaml: String,
}

/// The new spec of a plan.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PlanChange {
    yaml: String,
    /// Of the manifest that you edited. The change is refused if the plan was changed or recreated since.
    version: String,
}

response_types! {
    /// The manifest that an edit begins with.
    pub struct PlanManifest {
        yaml: String,
        /// Identifies the stored spec; null for a new plan.
        version: Option<String>,
        /// The tool that deploys the plan. The console then does not write it.
        managed_by: Option<String>,
        /// For a new plan: the workloads that are left out, in another plan or not healthy.
        warnings: Vec<String>,
    }

    /// What the text in the editor means. The plan operator checks the workloads after it is saved.
    #[derive(Default)]
    pub struct PlanPreview {
        /// As it would be stored, with the edit; null if the text cannot be read.
        yaml: Option<String>,
        /// Why it would be refused, beginning with the field.
        problem: Option<String>,
        warnings: Vec<String>,
        steps: Vec<PlanStep>,
        /// A step for each workload between the plan's sites that it does not have.
        missing: Vec<PlanStep>,
    }
}

/// A plan on the hub.
struct Stored {
    manifest: Manifest,
    metadata: ObjectMeta,
}

impl Stored {
    async fn read(call: &Call) -> Result<Self> {
        let path = hub::path::<RecoveryPlan>(&call.namespace(), call.name("name"))?;
        let plan = call.hub().read(&path).await?;
        let manifest = Manifest::of_stored(&plan).map_err(|why| {
            ApiError::conflict(format!(
                "The console cannot edit plan {}: {why} Use the same version for the console and the operators.",
                name(&plan)
            ))
        })?;
        let metadata = hub::parse(plan["metadata"].clone())?;
        Ok(Self { manifest, metadata })
    }

    /// The resourceVersion would also change with each status.
    fn version(&self) -> String {
        let ObjectMeta {
            uid, generation, ..
        } = &self.metadata;
        let uid = uid.as_deref().unwrap_or_default();
        format!("{uid}/{}", generation.unwrap_or_default())
    }
}

pub async fn manifest(call: Call) -> Result<PlanManifest> {
    let stored = Stored::read(&call).await?;
    Ok(PlanManifest {
        yaml: stored.manifest.yaml(),
        version: Some(stored.version()),
        managed_by: git::manager(&stored.metadata),
        warnings: Vec::new(),
    })
}

pub async fn draft(call: Call, asked: PlanSites) -> Result<PlanManifest> {
    let snapshot = call.snapshot().await?;
    let board = &snapshot.board;
    ensure_complete(&board.gaps, true)?;
    let new = NewPlan {
        from: &asked.from,
        to: Some(&asked.to),
        copied: asked.copied,
    };
    let draft = new.draft(&snapshot.objects, board);
    let draft = draft.map_err(|why| ApiError::conflict(format!("Cannot write a plan: {why}.")))?;
    let mut warnings = Vec::new();
    for gap in &board.gaps {
        warnings.push(format!("Workloads may be left out. {}", gap.message));
    }
    let title = |id: &String| match board.vms.iter().find(|vm| vm.subject.id == *id) {
        Some(row) => format!("VM {}", row.vm),
        None => path_in(id).to_owned(),
    };
    for (why, ids) in &draft.warnings {
        let names = words::list_by(ids, title);
        warnings.push(format!("{names}: {why}"));
    }
    Ok(PlanManifest {
        yaml: Manifest::new(&call.namespace(), call.name("name"), draft.spec).yaml(),
        version: None,
        managed_by: None,
        warnings,
    })
}

pub async fn preview(call: Call, asked: PlanText) -> Result<PlanPreview> {
    let mut manifest = match Manifest::parse(&asked.yaml, &call.namespace(), call.name("name")) {
        Ok(manifest) => manifest,
        Err(why) => {
            return Ok(PlanPreview {
                problem: Some(why),
                ..PlanPreview::default()
            });
        }
    };
    let snapshot = snapshot_if_ready(&call).await;
    let missing = |spec: &RecoveryPlanSpec| match &snapshot {
        Some(snapshot) => edit::missing(spec, &snapshot.objects, &snapshot.board),
        None => Vec::new(),
    };
    if let Some(edit) = asked.edit {
        let offered = missing(&manifest.spec);
        let made = edit.apply(&mut manifest.spec.steps, &offered);
        made.map_err(ApiError::invalid)?;
    }
    let (spec, mut warnings) = (&manifest.spec, Vec::new());
    let problem = validate::plan(spec).err().map(|why| format!("{why}."));
    if problem.is_none() {
        warnings = Copies::read(&call, spec).await?.warnings();
    }
    Ok(PlanPreview {
        yaml: Some(manifest.yaml()),
        problem,
        warnings,
        steps: spec.steps.iter().map(plans::step).collect(),
        missing: missing(spec).iter().map(plans::step).collect(),
    })
}

/// What keeps the sites from having a copy of a plan.
#[derive(Default)]
struct Copies {
    /// The Secrets that it names and that do not exist.
    absent: Vec<String>,
    doubts: Vec<String>,
}

impl Copies {
    async fn read(call: &Call, spec: &RecoveryPlanSpec) -> Result<Self> {
        let (namespace, mut found) = (call.namespace(), Self::default());
        for (field, site) in [("primary", &spec.primary), ("recovery", &spec.recovery)] {
            let (field, cluster) = (format!("spec.{field}.kubeconfigSecretRef"), &site.name);
            let Some(secret) = &site.kubeconfig_secret_ref else {
                found.doubts.push(format!(
                    "{field} is not set, so {cluster} keeps no copy of the plan for the loss of the hub."
                ));
                continue;
            };
            let path = hub::path::<Secret>(&namespace, &secret.name)?;
            let secret = format!("Secret {namespace}/{}", secret.name);
            match rest::seen(rest::get(&call.hub().client, &path).await) {
                Seen::Present(_) => {}
                Seen::Absent => found.absent.push(format!(
                    "{field}: {secret}, with the kubeconfig of {cluster}, does not exist. Create it, or remove the field and lose the plan with the hub."
                )),
                Seen::Unknown(cause) => {
                    let doubt = format!("Cannot confirm that {secret} exists: {cause}.");
                    found.doubts.push(doubt);
                }
            }
        }
        Ok(found)
    }

    fn warnings(self) -> Vec<String> {
        [self.absent, self.doubts].concat()
    }
}

fn valid_spec(call: &Call, yaml: &str) -> Result<RecoveryPlanSpec> {
    let manifest = Manifest::parse(yaml, &call.namespace(), call.name("name"));
    let spec = manifest.map_err(ApiError::invalid)?.spec;
    validate::plan(&spec).map_err(|why| ApiError::invalid(format!("{why}.")))?;
    Ok(spec)
}

/// It only creates, so the hub itself refuses to overwrite a plan.
pub async fn create(call: Call, asked: PlanCreation) -> Result<Written> {
    let spec = valid_spec(&call, &asked.yaml)?;
    // With a Secret missing, the plan would be Ready and yet be lost with the hub.
    if let Some(why) = Copies::read(&call, &spec).await?.absent.first() {
        return Err(ApiError::invalid(why));
    }
    let metadata = json!({"name": call.name("name")});
    call.create::<RecoveryPlan>(metadata, json!(spec)).await
}

pub async fn change(call: Call, asked: PlanChange) -> Result<Written> {
    let (spec, name) = (json!(valid_spec(&call, &asked.yaml)?), call.name("name"));
    // A new status changes the resourceVersion too.
    for _ in 0..3 {
        let stored = Stored::read(&call).await?;
        if let Some(tool) = git::manager(&stored.metadata) {
            return Err(ApiError::conflict(format!(
                "{tool} manages plan {name}, and would undo this change. Commit it to the plan's source instead."
            )));
        }
        if stored.version() != asked.version {
            break;
        }
        let changes = merge_patch::difference(&json!(stored.manifest.spec), &spec);
        let patch = json!({
            "metadata": {"resourceVersion": stored.metadata.resource_version},
            "spec": changes.unwrap_or_else(|| json!({})),
        });
        match call.patch::<RecoveryPlan>(patch).await {
            Err(error) if error.is(StatusCode::CONFLICT) => {}
            written => return written,
        }
    }
    Err(ApiError::conflict(format!(
        "Plan {name} was changed in the meantime, so your change was not saved. Start again from its present version."
    )))
}

pub async fn dependents(call: Call) -> Result<Vec<String>> {
    let plan: RecoveryPlan = call.get().await?;
    Ok(dependents::of_plan(&call.hub().client, &plan).await)
}

pub async fn delete(call: Call) -> Result<Written> {
    call.delete::<RecoveryPlan>().await
}
