//! Processes of ours inside the lab: a container with one of our images is that process, run as a
//! task with the pod's arguments, environment and ServiceAccount token.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_api::meta::images;
use farshore_api::ramen::meta::{CLUSTER_IMAGE as RAMEN_DR_CLUSTER, HUB_IMAGE as RAMEN_HUB};
use farshore_api::testudo::meta::IMAGE as TESTUDO_OPERATOR;
use farshore_runtime::{Clock, Process, ProcessError};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{Container, Pod, ServiceAccount};
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::apart::Apart;
use crate::doors::Front;
use crate::drbd::World;
use crate::fence::{Fence, Moment};
use crate::logs::Log;
use crate::sim::{Sim, SimError};
use crate::wire::Wire;

/// Images that are processes of ours.
pub(crate) const OURS: [&str; 8] = [
    images::PROTECTIONZONE,
    images::TSR_MANAGER,
    images::WORKLOAD_MANAGER,
    images::DRBD_NODE_AGENT,
    TESTUDO_OPERATOR,
    RAMEN_HUB,
    RAMEN_DR_CLUSTER,
    images::CONSOLE,
];
/// Longest pause before a process that ended is started again.
const LONGEST_BACKOFF: Duration = Duration::from_secs(10);

/// Every process of ours that runs.
#[derive(Clone)]
pub struct Processes(Arc<Inner>);

struct Inner {
    apart: Apart,
    wire: Wire,
    world: World,
    clock: Clock,
    shutdown: CancellationToken,
    running: Mutex<BTreeMap<String, Running>>,
    /// UIDs of pods that run nothing.
    idle: Mutex<BTreeSet<String>>,
}

/// One container, through all its lives.
struct Running {
    process: String,
    cluster: String,
    node: String,
    /// Namespace and name.
    pod: (String, String),
    log: Log,
    restarts: Arc<Mutex<i32>>,
    life: Arc<Mutex<Option<Life>>>,
    end: CancellationToken,
    supervisor: JoinHandle<()>,
}

/// One life of a process.
struct Life {
    fence: Fence,
    task: tokio::task::AbortHandle,
}

impl Life {
    /// The process dies without a word, as on SIGKILL.
    fn kill(&self) {
        self.fence.kill();
        self.task.abort();
    }
}

impl Processes {
    /// None runs yet.
    pub fn new(wire: Wire, world: World, clock: Clock, shutdown: CancellationToken) -> Self {
        Self(Arc::new(Inner {
            apart: Apart::default(),
            wire,
            world,
            clock,
            shutdown,
            running: Mutex::default(),
            idle: Mutex::default(),
        }))
    }

    /// Those that run as programs of their own.
    pub fn apart(&self) -> &Apart {
        &self.0.apart
    }

    /// Never starts the process of this pod: its image is that of an earlier release.
    pub(crate) fn keep_idle(&self, pod_uid: &str) {
        let mut idle = self.0.idle.lock().expect("no panic while held");
        idle.insert(pod_uid.into());
    }

    fn is_idle(&self, pod_uid: &str) -> bool {
        let idle = self.0.idle.lock().expect("no panic while held");
        idle.contains(pod_uid)
    }

    /// Starts the process of a pod, if its image is one of ours and it does not run yet.
    pub async fn start(
        &self,
        sim: &Arc<Sim>,
        pod: &Pod,
        node: &str,
        address: &str,
    ) -> Result<(), SimError> {
        let uid = pod.uid().unwrap_or_default();
        let Some((process, container)) = ours(pod).filter(|_| !self.is_idle(&uid)) else {
            return Ok(());
        };
        if self
            .0
            .running
            .lock()
            .expect("no panic while held")
            .contains_key(&uid)
        {
            return Ok(());
        }
        let token = token_of(sim, pod).await?;
        let end = self.0.shutdown.child_token();
        let mut env = environment(container, pod, node);
        let front = Front::of(sim, pod, address, &mut env, &end).await?;
        let log = Log::new(self.0.clock.clone());
        let start = Start {
            process,
            identity: pod.name_any(),
            namespace: pod.namespace().unwrap_or_default(),
            cluster: sim.cluster.clone(),
            node: node.into(),
            env,
            args: container.args.clone().unwrap_or_default(),
            token,
            front,
            log: log.clone(),
        };
        let restarts = Arc::new(Mutex::new(0));
        let life = Arc::new(Mutex::new(None));
        let supervisor = tokio::spawn(supervise(
            self.0.clone(),
            start,
            restarts.clone(),
            life.clone(),
            end.clone(),
        ));
        let entry = Running {
            process: process.into(),
            cluster: sim.cluster.clone(),
            node: node.into(),
            pod: (pod.namespace().unwrap_or_default(), pod.name_any()),
            log,
            restarts,
            life,
            end,
            supervisor,
        };
        self.0
            .running
            .lock()
            .expect("no panic while held")
            .insert(uid, entry);
        Ok(())
    }

    /// The log of a pod, if it runs a process of ours.
    pub(crate) fn log(&self, cluster: &str, namespace: &str, pod: &str) -> Option<Log> {
        let running = self.0.running.lock().expect("no panic while held");
        let mut here = running.values().filter(|r| r.cluster == cluster);
        here.find(|r| r.pod.0 == namespace && r.pod.1 == pod)
            .map(|r| r.log.clone())
    }

    /// How often the container of a pod was started again.
    pub fn restarts(&self, pod_uid: &str) -> i32 {
        let running = self.0.running.lock().expect("no panic while held");
        running
            .get(pod_uid)
            .map_or(0, |r| *r.restarts.lock().expect("no panic while held"))
    }

    /// Ends the process of a pod that was deleted: a polite end, then none.
    pub fn stop(&self, pod_uid: &str) {
        if let Some(entry) = self
            .0
            .running
            .lock()
            .expect("no panic while held")
            .remove(pod_uid)
        {
            entry.end.cancel();
        }
    }

    /// The node lost power.
    pub fn kill_on(&self, cluster: &str, node: &str) {
        self.0
            .running
            .lock()
            .expect("no panic while held")
            .retain(|_, entry| {
                let dies = entry.cluster == cluster && entry.node == node;
                if dies {
                    entry.supervisor.abort();
                    if let Some(life) = entry.life.lock().expect("no panic while held").as_ref() {
                        life.kill();
                    }
                }
                !dies
            });
    }

    /// Kills every process of a name, without a word; each is started again. Returns where they ran.
    pub fn restart(&self, process: &str) -> Vec<String> {
        self.each(process, None, Life::kill)
    }

    /// As [`Self::restart`], on one cluster.
    pub fn restart_on(&self, process: &str, cluster: &str) -> Vec<String> {
        self.each(process, Some(cluster), Life::kill)
    }

    /// Every process of a name, on one cluster or on all, dies at its `n`-th write from now.
    pub fn kill_at_write(
        &self,
        process: &str,
        cluster: Option<&str>,
        n: u32,
        moment: Moment,
    ) -> Vec<String> {
        self.each(process, cluster, |life| life.fence.kill_at_write(n, moment))
    }

    fn each(&self, process: &str, cluster: Option<&str>, what: impl Fn(&Life)) -> Vec<String> {
        let running = self.0.running.lock().expect("no panic while held");
        running
            .values()
            .filter(|entry| entry.process == process && cluster.is_none_or(|c| c == entry.cluster))
            .map(|entry| {
                if let Some(life) = entry.life.lock().expect("no panic while held").as_ref() {
                    what(life);
                }
                format!("{}/{}", entry.cluster, entry.node)
            })
            .collect()
    }

    /// Names of the processes that run now.
    pub fn names(&self) -> Vec<String> {
        let running = self.0.running.lock().expect("no panic while held");
        let mut names: Vec<String> = running.values().map(|r| r.process.clone()).collect();
        names.sort();
        names.dedup();
        names
    }
}

/// Everything that each life of a process starts with.
struct Start {
    process: &'static str,
    identity: String,
    namespace: String,
    cluster: String,
    node: String,
    env: BTreeMap<String, String>,
    args: Vec<String>,
    token: String,
    /// Where it answers.
    front: Front,
    log: Log,
}

/// Starts a process again whenever it ends, as a kubelet does.
async fn supervise(
    lab: Arc<Inner>,
    start: Start,
    restarts: Arc<Mutex<i32>>,
    life: Arc<Mutex<Option<Life>>>,
    end: CancellationToken,
) {
    let mut pause = Duration::from_millis(200);
    loop {
        let fence = Fence::of(start.process, &start.cluster);
        let client = match lab.wire.client(&start.cluster, &start.token, &fence).await {
            Ok(client) => client,
            Err(error) => {
                tracing::error!(process = start.process, %error, "the lab cannot make a client");
                return;
            }
        };
        let process = Process {
            name: start.process.into(),
            identity: start.identity.clone(),
            namespace: start.namespace.clone(),
            node: Some(start.node.clone()),
            env: start.env.clone(),
            args: start.args.clone(),
            client,
            connector: lab.wire.connector(&fence),
            webhooks: start.front.webhooks(),
            metrics: start.front.metrics(),
            clock: lab.clock.clone(),
            shutdown: end.child_token(),
        };
        let stop = process.shutdown.clone();
        let kernel = lab.world.kernel(&start.cluster, &start.node);
        let span = start.log.begin();
        let mut task = match lab.apart.program().map(|p| alone(&lab, &start, p, &stop)) {
            Some(Some(program)) => tokio::spawn(program),
            _ => tokio::spawn(run(start.process, process, kernel).instrument(span)),
        };
        *life.lock().expect("no panic while held") = Some(Life {
            fence: fence.clone(),
            task: task.abort_handle(),
        });
        let ended = tokio::select! {
            biased;
            ended = &mut task => ended,
            () = fence.dead() => {
                task.abort();
                task.await
            }
        };
        // Whatever the process left behind must neither go on nor be heard.
        fence.kill();
        start.front.close();
        stop.cancel();
        if end.is_cancelled() {
            return;
        }
        match ended {
            Ok(Ok(())) => tracing::info!(
                process = start.process,
                cluster = start.cluster,
                "the process ended by itself; starting it again"
            ),
            Ok(Err(error)) => {
                start.log.write(&error.to_string());
                tracing::warn!(process = start.process, cluster = start.cluster, %error, "the process ended; starting it again");
                pause = (pause * 2).min(LONGEST_BACKOFF);
            }
            Err(killed) if killed.is_cancelled() => tracing::info!(
                process = start.process,
                cluster = start.cluster,
                "the process was killed; starting it again"
            ),
            Err(panic) => {
                tracing::error!(process = start.process, cluster = start.cluster, %panic, "the process panicked; starting it again")
            }
        }
        *restarts.lock().expect("no panic while held") += 1;
        tokio::select! {
            biased;
            () = end.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// A process as a program of its own. The agent cannot be one: its kernel is in here.
fn alone(
    lab: &Inner,
    start: &Start,
    program: PathBuf,
    stop: &CancellationToken,
) -> Option<impl Future<Output = Result<(), ProcessError>> + Send + 'static> {
    if start.process == images::DRBD_NODE_AGENT {
        return None;
    }
    let access = [(start.cluster.as_str(), start.token.as_str())];
    let kubeconfig = lab.wire.kubeconfig(&access).ok()?;
    let place = (start.process.into(), start.cluster.clone());
    let apart = lab.apart.clone();
    Some(apart.run(program, place, start.env.clone(), kubeconfig, stop.clone()))
}

/// The programs behind our images.
async fn run(
    name: &'static str,
    process: Process,
    kernel: farshore_agent::kernel::SharedKernel,
) -> Result<(), ProcessError> {
    match name {
        images::PROTECTIONZONE => farshore_zone::run(process).await,
        images::TSR_MANAGER => farshore_manager::run(process).await,
        images::WORKLOAD_MANAGER => farshore_workload::run(process).await,
        images::DRBD_NODE_AGENT => farshore_agent::run(process, kernel).await,
        TESTUDO_OPERATOR => farshore_testudo::run(process).await,
        RAMEN_HUB => Box::pin(farshore_ramen::hub(process)).await,
        RAMEN_DR_CLUSTER => Box::pin(farshore_ramen::dr_cluster(process)).await,
        images::CONSOLE => {
            farshore_console::run(
                process.env,
                process.connector,
                process.clock,
                process.shutdown,
            )
            .await
        }
        other => Err(ProcessError::new(format!(
            "the lab has no program for the image {other}"
        ))),
    }
}

/// Our image that a pod runs, and its container.
fn ours(pod: &Pod) -> Option<(&'static str, &Container)> {
    let mut containers = pod.spec.as_ref()?.containers.iter();
    containers.find_map(|container| Some((our_image(container.image.as_deref()?)?, container)))
}

/// Which of our images this is, from whichever registry.
pub(crate) fn our_image(image: &str) -> Option<&'static str> {
    let name = image.rsplit('/').next()?.split([':', '@']).next();
    OURS.into_iter()
        .find(|ours| ours.rsplit('/').next() == name)
}

/// A token of the pod's ServiceAccount, as the kubelet mounts it.
async fn token_of(sim: &Sim, pod: &Pod) -> Result<String, SimError> {
    let account = pod
        .spec
        .as_ref()
        .and_then(|s| s.service_account_name.as_deref());
    let namespace = pod.namespace().unwrap_or_default();
    account_token(&sim.client, &namespace, account.unwrap_or("default")).await
}

/// A token of a ServiceAccount, for a year: no lab stays up longer.
pub async fn account_token(
    client: &Client,
    namespace: &str,
    account: &str,
) -> Result<String, SimError> {
    let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), namespace);
    let request = TokenRequest {
        spec: TokenRequestSpec {
            expiration_seconds: Some(365 * 24 * 3600),
            ..TokenRequestSpec::default()
        },
        ..TokenRequest::default()
    };
    let answer = accounts
        .create_token_request(account, &PostParams::default(), &request)
        .await?;
    answer.status.map(|s| s.token).ok_or_else(|| {
        SimError::Other(format!("no token for ServiceAccount {namespace}/{account}"))
    })
}

fn environment(container: &Container, pod: &Pod, node: &str) -> BTreeMap<String, String> {
    container
        .env
        .iter()
        .flatten()
        .map(|variable| {
            let field = variable
                .value_from
                .as_ref()
                .and_then(|v| v.field_ref.as_ref())
                .map(|f| f.field_path.as_str());
            let value = match field {
                Some("metadata.name") => pod.name_any(),
                Some("metadata.namespace") => pod.namespace().unwrap_or_default(),
                Some("metadata.uid") => pod.uid().unwrap_or_default(),
                Some("spec.nodeName") => node.to_string(),
                Some("spec.serviceAccountName") => pod
                    .spec
                    .as_ref()
                    .and_then(|s| s.service_account_name.clone())
                    .unwrap_or_default(),
                _ => variable.value.clone().unwrap_or_default(),
            };
            (variable.name.clone(), value)
        })
        .collect()
}
