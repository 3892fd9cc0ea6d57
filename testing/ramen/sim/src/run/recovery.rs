//! The end of a run. Without faults the applications become healthy, if necessary with the fixes that their conditions
//! name. Then the operators write nothing, and the applications have their data.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_lab::objects::{condition, name_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_lab::{DRPC, PVC, SITES, VGR, VR, VRG, peer_of};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use serde_json::{Value, json};

use super::RamenRun;
use crate::checker::{holds, message, requested};
use crate::schedule::DrAction;

/// How long a user waits before they help, or help again.
const WAIT: Duration = Duration::from_secs(40);
/// How often they do. Together that is longer than the interval of a sync.
const MAX_INTERVENTIONS: usize = 10;

const ACCEPT: &str = "ramendr.openshift.io/accept-data-loss";
const NOT_DELETED: &str = ": unable to transition to Secondary as PVC is not deleted";
const BYSTANDER: &str = "uses the unprotected PVC";
const CANNOT_JOIN: &str = "of its storage group is being relocated";
const LEAVE: &str = "ramendr.openshift.io/leave-global-group";

impl RamenRun {
    /// What is not well yet.
    pub(super) fn problem(&self) -> Option<String> {
        let enabled = self.state().enabled.clone();
        let of_one = enabled.into_iter().find_map(|n| {
            let disabled = self.state().disabled.get(&n).copied();
            let why = match disabled {
                Some(at_rest) => self.problem_of_disabled(n, at_rest),
                None => self.problem_of_protected(n),
            };
            Some(format!("{} {}", self.apps[n].name, why?))
        });
        of_one.or_else(|| {
            let checker = self.checker();
            let first = |site, kind| checker.model().all(site, kind).next();
            SITES.into_iter().find_map(|site| {
                let left = first(site, VGR).or(first(site, VR));
                let left = left.filter(|_| first(site, VRG).is_none())?;
                Some(format!("{} is left on {site}", name_of(left)))
            })
        })
    }

    fn problem_of_protected(&self, n: usize) -> Option<String> {
        let (home, places) = (self.home(), self.user.places(&self.apps[n]));
        self.look("hub", DRPC, n, |drpc| {
            let conditions = ["Available", "PeerReady", "Protected"];
            match conditions.into_iter().find(|kind| !holds(drpc, kind)) {
                Some(kind) => Some(format!("is not {kind}: {}", message(drpc, kind))),
                None if drpc["status"]["progression"] != "Completed" => {
                    Some("is not Completed".into())
                }
                None => (places != [home]).then(|| format!("runs on {places:?}, not on {home}")),
            }
        })
    }

    /// One that was disabled in the middle of a move may be stopped.
    fn problem_of_disabled(&self, n: usize, at_rest: bool) -> Option<String> {
        let places = self.user.places(&self.apps[n]);
        let stays = |drpc: &Value| {
            drpc.is_object()
                .then(|| format!("is not deleted: {}", message(drpc, "Available")))
        };
        if let Some(why) = self.look("hub", DRPC, n, stays) {
            Some(why)
        } else if SITES
            .iter()
            .any(|site| self.look(site, VRG, n, Value::is_object))
        {
            Some("still has a VRG".into())
        } else if !self.is_released(n) {
            Some("has a PVC that is still held".into())
        } else {
            (places.len() > 1 || (at_rest && places.is_empty()))
                .then(|| format!("runs on {places:?}"))
        }
    }

    pub(super) async fn converges_unaided(&self) -> Result<(), Broken> {
        self.within(3 * WAIT, || self.problem().is_none()).await?;
        self.problem().map_or(Ok(()), |why| Err(("completes", why)))
    }

    /// A PVC that is still on the other site, whose resync may yet end in a complaint.
    fn leftover(&self) -> Option<String> {
        let (away, protected) = (peer_of(self.home()), self.protected());
        let checker = self.checker();
        let is_ours = |claim: &&Value| {
            !name_of(claim).ends_with("-vs-replica")
                && protected.iter().any(|n| self.is_in(*n, claim))
        };
        let claim = checker.model().all(away, PVC).find(is_ours)?;
        Some(format!("PVC {} is left on {away}", name_of(claim)))
    }

    pub(super) async fn recover(&self) -> Result<(), Broken> {
        let problem = || self.problem().or_else(|| self.leftover());
        for _ in 0..MAX_INTERVENTIONS {
            if self.within(WAIT, || problem().is_none()).await? {
                return Ok(());
            }
            self.stop_bystanders().await?;
            for n in 0..self.apps.len() {
                self.remove_added_claim(n).await?;
                self.help(n).await?;
            }
        }
        let all = (0..self.apps.len()).filter_map(|n| {
            let why = self
                .problem_of_protected(n)
                .filter(|_| self.drpc(n).is_object())?;
            Some(format!("\n    {} {why}", self.apps[n].name))
        });
        let all: String = all.collect();
        problem().map_or(Ok(()), |why| Err(("converges", why + &all)))
    }

    pub(super) fn waits_for_bystanders(&self) -> bool {
        let names_one = |drpc: &Value| {
            let mut waits = ["Available", "UnreplicatedDataSaved"].into_iter();
            waits.any(|it| message(drpc, it).contains(BYSTANDER))
        };
        (0..self.apps.len()).any(|n| self.look("hub", DRPC, n, names_one))
    }

    /// Stops the unprotected applications if a relocation or a resync waits for one, and returns whether it does.
    pub(super) async fn stop_bystanders(&self) -> Result<bool, Broken> {
        if !self.waits_for_bystanders() {
            return Ok(false);
        }
        // None can join the group while that is being relocated.
        for n in self.protected() {
            if self.look("hub", DRPC, n, |drpc| {
                message(drpc, "Available").contains(CANNOT_JOIN)
            }) {
                self.disable(n).await?;
            }
        }
        let disabled = Vec::from_iter(self.state().disabled.keys().copied());
        for n in disabled {
            let app = &self.apps[n];
            self.trace.event(&format!("{} is stopped", app.name));
            self.state().disabled.insert(n, false);
            for site in SITES {
                // It is on at most one, which may be down. The next intervention tries again.
                let _ = self.user.scale(app, site, 0).await;
            }
        }
        Ok(true)
    }

    /// Does what a DRPC's conditions say. Nobody accepts empty volumes.
    async fn help(&self, n: usize) -> Result<(), Broken> {
        let (app, drpc, home) = (&self.apps[n], self.drpc(n), self.home());
        let (said, reason) = (
            message(&drpc, "Available"),
            &condition(&drpc, "Available")["reason"],
        );
        let drpcs = self.user.objects("hub", DRPC, &app.namespace);
        let patch = async |patch: Value| {
            self.trace.event(&format!("help for {}: {patch}", app.name));
            retry(|| drpcs.patch(&app.name, patch.clone())).await
        };
        let annotation =
            |key: &str, value: &str| json!({"metadata": {"annotations": {key: value}}});
        let no_action = json!({"spec": {"action": null}});
        let wanted = self.state().requested;
        // Every relocation says how to cancel it, which is no advice to do so.
        let advice = said.replace("To cancel, remove spec.action", "");
        if said.contains(LEAVE) {
            patch(annotation(LEAVE, "true")).await
        } else if !self.protected().contains(&n) {
            Ok(())
        } else if reason == "WrongCluster" {
            self.disable(n).await
        } else if advice.contains("remove spec.action") && reason != "RolledBack" {
            patch(no_action).await
        } else if said.contains("Set the action to Failover again") {
            self.ask_all(DrAction::Failover, home, 0).await
        } else if reason == "Paused" || reason == "RolledBack" {
            let (how, site) = wanted.unwrap_or((DrAction::Failover, home));
            patch(no_action).await?;
            self.ask(n, how, site).await
        } else if let Some((how, site)) = wanted
            && requested(&drpc) != (&format!("{how:?}"), site)
        {
            self.ask(n, how, site).await
        } else if said.contains("not a valid Secondary target") && said.contains(ACCEPT) {
            patch(annotation(ACCEPT, text(&drpc["spec"]["failoverCluster"]))).await
        } else if let Some((before, _)) = said.split_once(NOT_DELETED)
            && let Some((_, name)) = before.rsplit_once('/')
            && let Some(name) = name.split([' ', ',']).next()
            && let Some(site) = SITES
                .iter()
                .find(|site| before.contains(&format!("(cluster {site}) reports")))
        {
            self.delete_claim(site, app.site_namespace(), name).await
        } else {
            self.delete_as_advised(n).await
        }
    }

    /// Runs the command in the condition Protected, if that deletes a PVC.
    pub(super) async fn delete_as_advised(&self, n: usize) -> Result<(), Broken> {
        let drpc = self.drpc(n);
        let command = message(&drpc, "Protected").rsplit("--context ").next();
        match Vec::from_iter(command.unwrap_or_default().split(' '))[..] {
            [site, "-n", namespace, "delete", "pvc", name] => {
                self.delete_claim(site, namespace, name).await
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn delete_claim(
        &self,
        site: &str,
        namespace: &str,
        name: &str,
    ) -> Result<(), Broken> {
        self.trace
            .event(&format!("PVC {namespace}/{name} on {site} is deleted"));
        let claims = self.user.objects(site, PVC, namespace);
        retry(|| claims.delete(name)).await
    }

    /// Soon the operators write nothing. With `restart` they are started again first, and so look at every object. The storage
    /// tells of a sync every five minutes, which is news.
    pub(super) async fn quiet(&self, restart: bool) -> Result<(), Broken> {
        let listen = Duration::from_secs(if restart { 25 } else { 5 });
        self.within(Duration::from_secs(3), || false).await?;
        for _ in 0..MAX_INTERVENTIONS {
            self.state().writes.clear();
            for cluster in CLUSTERS.into_iter().filter(|_| restart) {
                self.kill(cluster);
            }
            self.within(listen, || false).await?;
            if self.state().writes.is_empty() {
                return self.problem().map_or(Ok(()), |why| Err(("quiet", why)));
            }
        }
        Err((
            "quiet",
            format!("the operators keep writing: {:?}", self.state().writes),
        ))
    }

    /// Each claim has the data that it began with, and its volume holds what its last start found. The oracle has judged that.
    pub(super) fn has_its_data(&self) -> Result<(), Broken> {
        let array = &self.user.ramen.array;
        let mut claims = BTreeMap::new();
        for start in array.starts(0) {
            let (_, last) = claims
                .entry(start.claim.clone())
                .or_insert_with(|| (start.origin.clone(), start.clone()));
            *last = start;
        }
        for (claim, (own, last)) in claims {
            let holds_it = |site: &&str| {
                let records = array.records(site, &last.handle);
                records.is_some_and(|now| now.count() > 0 && last.found.missing_in(&now) == 0)
            };
            // An application that is stopped has its data on either site.
            let places = array.places(&last.namespace, &last.app);
            invariant!(
                last.origin == own && places.iter().all(holds_it) && SITES.iter().any(holds_it),
                "data",
                "{claim} has lost the records of its volume {own}"
            );
        }
        Ok(())
    }
}
