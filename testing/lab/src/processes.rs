//! Processes of ours inside the lab: a container with one of our images is that process, run as a
//! task with the pod's arguments, environment and ServiceAccount token.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use farshore_runtime::{Clock, Process, ProcessError};
use futures::future::BoxFuture;
use kube::api::DynamicObject;
use kube::{Client, ResourceExt};
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::faults::short;
use crate::fence::{CrashPoint, Fence, MigrationCrashes};
use crate::logs::Log;
use crate::objects::{Objects, items, text};
use crate::pod_network::{PodNetwork, PodPorts};
use crate::servers::temporary;
use crate::subprocesses::Subprocesses;
use crate::wire::Wire;

/// Longest pause before a process that ended is started again.
const LONGEST_BACKOFF: Duration = Duration::from_secs(10);

type Main = dyn Fn(Process, &str) -> BoxFuture<'static, Result<(), ProcessError>> + Send + Sync;

/// A function of a cluster and a node.
pub type OnNode<T> = dyn Fn(&str, &str) -> T + Send + Sync;

/// What the lab runs for a container image.
#[derive(Clone)]
pub struct Program {
    /// The image, without registry and tag.
    pub image: &'static str,
    /// Whether it needs a simulator inside the lab, and so cannot be a subprocess.
    pub in_process_only: bool,
    /// Whether its readiness probe succeeds on a node, if its pod has one.
    pub readiness: Option<Arc<OnNode<bool>>>,
    /// What an init container of its pod does to the node.
    pub init: Option<Arc<OnNode<()>>>,
    main: Arc<Main>,
    /// Processor time of all its instances inside the lab, in nanoseconds.
    spent: Arc<AtomicU64>,
}

impl Program {
    /// `main` gets the process and the name of its cluster.
    pub fn new<Fut>(
        image: &'static str,
        main: impl Fn(Process, &str) -> Fut + Send + Sync + 'static,
    ) -> Self
    where
        Fut: Future<Output = Result<(), ProcessError>> + Send + 'static,
    {
        Self {
            image,
            in_process_only: false,
            readiness: None,
            init: None,
            main: Arc::new(move |process, cluster| Box::pin(main(process, cluster))),
            spent: Arc::default(),
        }
    }

    fn run(&self, process: Process, cluster: &str) -> BoxFuture<'static, Result<(), ProcessError>> {
        let (is_virtual, spent) = (process.clock.is_virtual(), self.spent.clone());
        let mut main = (self.main)(process, cluster);
        if is_virtual {
            return main;
        }
        Box::pin(std::future::poll_fn(move |cx| {
            SIMULATING.set(Some(Duration::ZERO));
            let (before, polled) = (thread_time(), main.as_mut().poll(cx));
            let took = thread_time().saturating_sub(before + SIMULATING.take().unwrap_or_default());
            spent.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
            polled
        }))
    }

    /// The processor time of its instances inside the lab, in real time. It lacks what is run by [`simulating`], and
    /// the tasks of their connections.
    pub(crate) fn processor_time(&self) -> Duration {
        Duration::from_nanos(self.spent.load(Ordering::Relaxed))
    }
}

thread_local! {
    /// The time in simulators, while a program is polled and timed.
    static SIMULATING: Cell<Option<Duration>> = const { Cell::new(None) };
}

fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Runs a simulator that a program may have called. Its processor time is the lab's.
pub fn simulating<T>(work: impl FnOnce() -> T) -> T {
    let Some(so_far) = SIMULATING.get() else {
        return work();
    };
    let (before, done) = (thread_time(), work());
    SIMULATING.set(Some(so_far + thread_time().saturating_sub(before)));
    done
}

/// The node that a pod runs on.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub cluster: &'a str,
    pub node: &'a str,
    pub client: &'a Client,
    pub network: &'a PodNetwork,
}

/// Every process of ours that runs.
#[derive(Clone)]
pub struct Processes(Arc<Inner>);

struct Inner {
    programs: Mutex<BTreeMap<&'static str, Program>>,
    subprocesses: Subprocesses,
    wire: Wire,
    clock: Clock,
    shutdown: CancellationToken,
    running: Mutex<BTreeMap<String, Running>>,
    /// UIDs of pods that run nothing.
    idle: Mutex<BTreeSet<String>>,
    migration_crashes: MigrationCrashes,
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
    /// As SIGKILL does.
    fn kill(&self) {
        self.fence.kill();
        self.task.abort();
    }
}

impl Processes {
    /// None runs yet.
    pub fn new(wire: Wire, clock: Clock, shutdown: CancellationToken) -> Self {
        Self(Arc::new(Inner {
            programs: Mutex::default(),
            subprocesses: Subprocesses::default(),
            wire,
            clock,
            shutdown,
            running: Mutex::default(),
            idle: Mutex::default(),
            migration_crashes: MigrationCrashes::default(),
        }))
    }

    /// From now on, pods with the images of these programs run them.
    pub fn add(&self, programs: impl IntoIterator<Item = Program>) {
        let mut known = lock(&self.0.programs);
        known.extend(programs.into_iter().map(|p| (short(p.image), p)));
    }

    /// The program of an image, from whichever registry.
    fn program(&self, image: &str) -> Option<Program> {
        let known = lock(&self.0.programs);
        known.get(short(image).split([':', '@']).next()?).cloned()
    }

    /// The program that a pod runs, if it is one of ours.
    pub(crate) fn program_of(&self, pod: &DynamicObject) -> Option<Program> {
        items(&pod.data["spec"]["containers"]).find_map(|c| self.program(text(&c["image"])))
    }

    /// Whether an image is one of Farshore's.
    pub(crate) fn has_program(&self, image: &str) -> bool {
        self.program(image).is_some()
    }

    pub(crate) fn programs(&self) -> Vec<Program> {
        lock(&self.0.programs).values().cloned().collect()
    }

    /// Those that run as programs of their own.
    pub fn subprocesses(&self) -> &Subprocesses {
        &self.0.subprocesses
    }

    /// Never starts the process of this pod: its image is that of an earlier release.
    pub(crate) fn keep_idle(&self, pod_uid: &str) {
        let mut idle = lock(&self.0.idle);
        idle.insert(pod_uid.into());
    }

    /// Starts the process of a pod, if its image is one of ours and it does not run yet.
    pub(crate) async fn start(
        &self,
        host: Host<'_>,
        pod: &DynamicObject,
        address: &str,
    ) -> anyhow::Result<()> {
        let (uid, node) = (pod.uid().unwrap_or_default(), host.node);
        let mut containers = items(&pod.data["spec"]["containers"]);
        let ours = containers.find_map(|c| Some((self.program(text(&c["image"]))?, c)));
        let Some((program, container)) = ours.filter(|_| !lock(&self.0.idle).contains(&uid)) else {
            return Ok(());
        };
        if lock(&self.0.running).contains_key(&uid) {
            return Ok(());
        }
        let (process, namespace) = (program.image, pod.namespace().unwrap_or_default());
        let account = pod.data["spec"]["serviceAccountName"].as_str();
        let token = account_token(host.client, &namespace, account.unwrap_or("default")).await?;
        let end = self.0.shutdown.child_token();
        let mut env = environment(container, pod);
        let is_subprocess = self.0.subprocesses.program().is_some() && !program.in_process_only;
        let ports = PodPorts::of(
            host.network,
            host.client,
            pod,
            address,
            &mut env,
            is_subprocess.then(temporary).transpose()?,
            &end,
        )
        .await?;
        let log = Log::new(self.0.clock.clone());
        let start = Start {
            program,
            identity: pod.name_any(),
            namespace,
            cluster: host.cluster.into(),
            node: node.into(),
            env,
            args: items(&container["args"]).map(|a| text(a).into()).collect(),
            token,
            ports,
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
            cluster: host.cluster.into(),
            node: node.into(),
            pod: (pod.namespace().unwrap_or_default(), pod.name_any()),
            log,
            restarts,
            life,
            end,
            supervisor,
        };
        lock(&self.0.running).insert(uid, entry);
        Ok(())
    }

    /// The log of a pod, if it runs a process of ours.
    pub(crate) fn log(&self, cluster: &str, namespace: &str, pod: &str) -> Option<Log> {
        let running = lock(&self.0.running);
        let mut here = running.values().filter(|r| r.cluster == cluster);
        here.find(|r| r.pod.0 == namespace && r.pod.1 == pod)
            .map(|r| r.log.clone())
    }

    /// How often the container of a pod was started again.
    pub fn restarts(&self, pod_uid: &str) -> i32 {
        let running = lock(&self.0.running);
        running.get(pod_uid).map_or(0, |r| *lock(&r.restarts))
    }

    /// Ends the process of a pod that was deleted: a polite end, then none.
    pub fn stop(&self, pod_uid: &str) {
        if let Some(entry) = lock(&self.0.running).remove(pod_uid) {
            entry.end.cancel();
        }
    }

    /// The node lost power.
    pub fn kill_on(&self, cluster: &str, node: &str) {
        lock(&self.0.running).retain(|_, entry| {
            let dies = entry.cluster == cluster && entry.node == node;
            if dies {
                entry.supervisor.abort();
                if let Some(life) = lock(&entry.life).as_ref() {
                    life.kill();
                }
            }
            !dies
        });
    }

    /// Kills every process of a name; each is started again. Returns where they ran.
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
        moment: CrashPoint,
    ) -> Vec<String> {
        self.each(process, cluster, |life| life.fence.kill_at_write(n, moment))
    }

    /// The switch that kills processes during a migration.
    pub(crate) fn migration_crashes(&self) -> &MigrationCrashes {
        &self.0.migration_crashes
    }

    fn each(&self, process: &str, cluster: Option<&str>, what: impl Fn(&Life)) -> Vec<String> {
        let running = lock(&self.0.running);
        running
            .values()
            .filter(|entry| entry.process == process && cluster.is_none_or(|c| c == entry.cluster))
            .map(|entry| {
                if let Some(life) = lock(&entry.life).as_ref() {
                    what(life);
                }
                format!("{}/{}", entry.cluster, entry.node)
            })
            .collect()
    }

    /// Names of the processes that run now.
    pub fn names(&self) -> Vec<String> {
        let running = lock(&self.0.running);
        let mut names: Vec<String> = running.values().map(|r| r.process.clone()).collect();
        names.sort();
        names.dedup();
        names
    }
}

/// Everything that each life of a process starts with.
struct Start {
    program: Program,
    identity: String,
    namespace: String,
    cluster: String,
    node: String,
    env: BTreeMap<String, String>,
    args: Vec<String>,
    token: String,
    ports: PodPorts,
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
        let fence = Fence::of_pod(start.program.image, &start.cluster, &lab.migration_crashes);
        let client = match lab.wire.client(&start.cluster, &start.token, &fence).await {
            Ok(client) => client,
            Err(error) => {
                tracing::error!(process = start.program.image, %error, "the lab cannot make a client");
                return;
            }
        };
        let process = Process {
            name: start.program.image.into(),
            identity: start.identity.clone(),
            namespace: start.namespace.clone(),
            node: Some(start.node.clone()),
            env: start.env.clone(),
            args: start.args.clone(),
            client,
            connector: lab.wire.connector(&fence),
            webhooks: start.ports.webhooks(),
            metrics: start.ports.metrics(),
            clock: lab.clock.clone(),
            shutdown: end.child_token(),
        };
        let stop = process.shutdown.clone();
        let span = start.log.begin();
        let mut task = match subprocess(&lab, &start, &stop) {
            Some(program) => tokio::spawn(program),
            None => {
                let main = start.program.run(process, &start.cluster);
                tokio::spawn(main.instrument(span))
            }
        };
        *lock(&life) = Some(Life {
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
        start.ports.close();
        stop.cancel();
        if end.is_cancelled() {
            return;
        }
        match ended {
            Ok(Ok(())) => tracing::info!(
                process = start.program.image,
                cluster = start.cluster,
                "the process ended by itself; starting it again"
            ),
            Ok(Err(error)) => {
                start.log.write(&error.to_string());
                tracing::warn!(process = start.program.image, cluster = start.cluster, %error, "the process ended; starting it again");
                pause = (pause * 2).min(LONGEST_BACKOFF);
            }
            Err(killed) if killed.is_cancelled() => tracing::info!(
                process = start.program.image,
                cluster = start.cluster,
                "the process was killed; starting it again"
            ),
            Err(panic) => {
                tracing::error!(process = start.program.image, cluster = start.cluster, %panic, "the process panicked; starting it again")
            }
        }
        *lock(&restarts) += 1;
        tokio::select! {
            biased;
            () = end.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Runs a process as a program of its own, if that was asked for and it can be one.
fn subprocess(
    lab: &Inner,
    start: &Start,
    stop: &CancellationToken,
) -> Option<impl Future<Output = Result<(), ProcessError>> + Send + 'static> {
    let program = lab
        .subprocesses
        .program()
        .filter(|_| !start.program.in_process_only)?;
    let access = [(start.cluster.as_str(), start.token.as_str())];
    let kubeconfig = lab.wire.kubeconfig(&access).ok()?;
    let place = (start.program.image.into(), start.cluster.clone());
    Some(
        lab.subprocesses
            .clone()
            .run(program, place, start.env.clone(), kubeconfig, stop.clone()),
    )
}

/// A token of a ServiceAccount, for a year: no lab stays up longer.
pub async fn account_token(
    client: &Client,
    namespace: &str,
    account: &str,
) -> anyhow::Result<String> {
    let request = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": { "expirationSeconds": 365 * 24 * 3600 },
    });
    let accounts = Objects::new(client, "ServiceAccount", namespace);
    let response = accounts.post(account, "token", request).await?;
    let token = response["status"]["token"].as_str().map(Into::into);
    token.with_context(|| format!("no token for ServiceAccount {namespace}/{account}"))
}

fn environment(container: &Value, pod: &DynamicObject) -> BTreeMap<String, String> {
    let pod = json!(pod);
    let variable = |variable: &Value| {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some(path) => path.split('.').fold(&pod, |object, field| &object[field]),
            None => &variable["value"],
        };
        (text(&variable["name"]).into(), text(value).into())
    };
    items(&container["env"]).map(variable).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
