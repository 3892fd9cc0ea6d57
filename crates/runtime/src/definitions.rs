//! Keeps an operator's CustomResourceDefinitions current. Helm installs them once, and never upgrades them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::crds::{dropped_fields, is_managed_by_olm};
use farshore_common::kind::DEFINITION;
use farshore_common::migrate;
use farshore_common::object::{name, true_condition, uid};
use farshore_common::words::list;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::ProcessError;
use crate::frame::compare::contains;
use crate::frame::{ClusterClient, Frame, lock};
use crate::reconcile::ReconcileError;

/// The attempts at the start, and the pause between two.
const ATTEMPTS: u32 = 30;
const PAUSE: Duration = Duration::from_secs(1);

/// The definitions of one operator. Keep them: deriving schemas from types is expensive.
pub struct Definitions {
    wanted: Arc<[Value]>,
    has_other_owner: fn(&Value) -> bool,
    /// The generation at which each was last found current, by its UID.
    current: Mutex<BTreeMap<String, Value>>,
}

/// What [`Definitions::apply`] has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The names of the definitions that existed and differed.
    pub replaced: Vec<String>,
    /// A clause for each definition that has another owner, and would drop fields.
    pub outdated: Vec<String>,
}

impl Definitions {
    /// From the CRDs of an `api` crate.
    pub fn new(crds: Vec<CustomResourceDefinition>) -> Self {
        Self {
            wanted: crds.iter().map(|crd| json!(crd)).collect(),
            has_other_owner: |_| false,
            current: Mutex::default(),
        }
    }

    /// The same definitions for another user, who has found none of them current yet.
    #[must_use]
    pub fn share(&self) -> Self {
        Self {
            wanted: self.wanted.clone(),
            has_other_owner: self.has_other_owner,
            current: Mutex::default(),
        }
    }

    /// Only compares the installed definitions for which this is true, as it does those of OLM.
    #[must_use]
    pub fn unless(self, has_other_owner: fn(&Value) -> bool) -> Self {
        Self {
            has_other_owner,
            ..self
        }
    }

    /// Applies the definitions with force, but sends none that is as wanted. If one has a newer format,
    /// it fails before it applies any.
    pub async fn apply(&self, cluster: &ClusterClient) -> Result<Applied, ReconcileError> {
        let known = cluster.cached().json(DEFINITION, "");
        let known = known.wake_on(&["/metadata/generation"]);
        let live = cluster.live().unwatched().json(DEFINITION, "");
        let mut due = Vec::new();
        for wanted in self.wanted.iter() {
            let installed = match known.get(name(wanted)).await? {
                Some(crd) if self.is_current(&crd) => continue,
                // A cache may lack the schema.
                Some(crd) if crd["spec"].is_null() => live.get(name(wanted)).await?,
                found => found,
            };
            if let Some(crd) = &installed {
                migrate::check_crd(crd).map_err(ReconcileError::new)?;
            }
            due.push((wanted, installed));
        }
        let mut applied = Applied::default();
        for (wanted, installed) in due {
            match installed {
                Some(crd) if is_managed_by_olm(&crd) || (self.has_other_owner)(&crd) => {
                    let fields = dropped_fields(wanted, &crd);
                    if fields.is_empty() {
                        self.remember(&crd);
                    } else {
                        let clause = format!("CRD {} lacks {}", name(wanted), list(&fields));
                        applied.outdated.push(clause);
                    }
                }
                Some(crd) if is_as_wanted(&crd, wanted) => self.remember(&crd),
                before => {
                    let after = live.apply(wanted).await?;
                    if before.is_some_and(|before| generation(&before) != generation(&after)) {
                        applied.replaced.push(name(wanted).into());
                    }
                    self.remember(&after);
                }
            }
        }
        Ok(applied)
    }

    fn is_current(&self, crd: &Value) -> bool {
        lock(&self.current).get(uid(crd)) == Some(generation(crd))
    }

    fn remember(&self, crd: &Value) {
        lock(&self.current).insert(uid(crd).into(), generation(crd).clone());
    }

    /// Applies the definitions to the process's own cluster, and returns when that serves them with all their fields, or at
    /// shutdown. An error must end the process: one that only waited would look healthy while no failover works.
    pub async fn bootstrap(&self, frame: &Frame) -> Result<(), ProcessError> {
        let mut attempt = 1;
        while !frame.process().shutdown.is_cancelled() {
            match self.ensure_served(&frame.home()).await {
                Ok(()) => break,
                Err(error) if attempt == ATTEMPTS => {
                    return Err(ProcessError::new(format!(
                        "cannot start without current CRDs: {error}"
                    )));
                }
                Err(error) => tracing::info!(%error, "waiting for the CRDs"),
            }
            attempt += 1;
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn ensure_served(&self, cluster: &ClusterClient) -> Result<(), ReconcileError> {
        let mut problems = self.apply(cluster).await?.outdated;
        let live = cluster.live().unwatched().json(DEFINITION, "");
        for wanted in self.wanted.iter() {
            if true_condition(&live.require(name(wanted)).await?, "Established").is_none() {
                problems.push(format!("CRD {} is not established", name(wanted)));
            }
        }
        if !problems.is_empty() {
            return Err(ReconcileError::new(problems.join("; ")));
        }
        Ok(())
    }
}

fn is_as_wanted(installed: &Value, wanted: &Value) -> bool {
    // Through the type, which spells each number as `wanted` does.
    let Ok(installed) = CustomResourceDefinition::deserialize(installed) else {
        return false;
    };
    let installed = json!(installed);
    contains(&installed, wanted)
        && contains(&wanted["spec"]["versions"], &installed["spec"]["versions"])
}

fn generation(crd: &Value) -> &Value {
    &crd["metadata"]["generation"]
}
