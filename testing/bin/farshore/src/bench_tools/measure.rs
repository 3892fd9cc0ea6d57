//! The requests and the time of one call, and kubectl's time for the same kinds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::lab::Lab;
use farshore_lab::topology::CLUSTERS;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use super::calls::Call;

/// The user agents of `kubectl dr`.
const CLI: &[&str] = &["farshore-cli", "pgctl", "gather", "tsrctl"];
/// An embedded server keeps only its newest requests, so they are counted this often.
const COUNT_EVERY: Duration = Duration::from_millis(500);

/// A cluster and a namespace, which is empty for all.
type Place = (&'static str, String);

/// What a call has cost.
#[derive(Default)]
pub struct Sample {
    /// The exit code, or the HTTP status.
    pub code: i32,
    /// By verb and resource.
    pub requests: BTreeMap<String, usize>,
    pub seconds: f64,
    /// Zero for the console, which runs inside the lab's process.
    pub cpu_seconds: f64,
    /// Of `kubectl get -o json` for the kinds that a verb which only reads has listed.
    pub kubectl_seconds: Option<f64>,
    listed: BTreeMap<Place, BTreeSet<String>>,
}

/// The tools, set up for one lab.
pub struct Tools {
    lab: Arc<Lab>,
    /// The lab's folder, with its kubeconfig.
    pub dir: PathBuf,
    cli: PathBuf,
    console: kube::Client,
    rounds: usize,
    kubectl_seconds: BTreeMap<(Place, BTreeSet<String>), f64>,
}

impl Tools {
    pub fn new(
        lab: Arc<Lab>,
        dir: PathBuf,
        cli: &Path,
        console: &str,
        rounds: usize,
    ) -> Result<Self> {
        let mut config = kube::Config::new(console.parse()?);
        config.auth_info.token = Some(lab.cluster("hub").token.clone().into());
        Ok(Self {
            lab,
            dir,
            cli: cli.into(),
            console: config.try_into()?,
            rounds,
            kubectl_seconds: BTreeMap::new(),
        })
    }

    /// The requests of the first round, which opens the console's watches, and the median times of all.
    pub async fn measure(&mut self, call: &Call) -> Result<Sample> {
        let mut sample = self.once(call).await?;
        let (mut seconds, mut cpu_seconds) = (vec![sample.seconds], vec![sample.cpu_seconds]);
        for _ in 1..self.rounds {
            let next = self.once(call).await?;
            seconds.push(next.seconds);
            cpu_seconds.push(next.cpu_seconds);
        }
        (sample.seconds, sample.cpu_seconds) = (median(seconds), median(cpu_seconds));
        if matches!(call, Call::Read(_)) {
            for listed in std::mem::take(&mut sample.listed) {
                *sample.kubectl_seconds.get_or_insert_default() += self.kubectl(listed).await?;
            }
        }
        Ok(sample)
    }

    async fn once(&self, call: &Call) -> Result<Sample> {
        let agents: &[&str] = match call {
            Call::Console(..) => &[farshore_console::NAME],
            _ => CLI,
        };
        let work = async {
            match call {
                Call::Read(words) | Call::Preview(words) => self.dr(words).await,
                Call::Console(path, body) => Ok((self.ask(path, body.as_ref()).await?, 0.0)),
            }
        };
        let mut marks = CLUSTERS.map(|cluster| self.lab.cluster(cluster).server.mark());
        let (mut sample, mut work, start) = (Sample::default(), Box::pin(work), Instant::now());
        (sample.code, sample.cpu_seconds) = loop {
            tokio::select! {
                biased;
                ended = &mut work => break ended?,
                () = sleep(COUNT_EVERY) => self.count(agents, &mut marks, &mut sample),
            }
        };
        sample.seconds = start.elapsed().as_secs_f64();
        self.count(agents, &mut marks, &mut sample);
        Ok(sample)
    }

    fn count(&self, agents: &[&str], marks: &mut [u64; 3], sample: &mut Sample) {
        for (cluster, mark) in CLUSTERS.into_iter().zip(marks) {
            for request in self.lab.cluster(cluster).server.requests_since(*mark) {
                *mark = request.index + 1;
                // The console sends these every few seconds, whatever is asked of it.
                let is_heartbeat =
                    request.resource == "selfsubjectreviews" || request.name == "/apis";
                if is_heartbeat || !agents.contains(&request.user_agent.as_str()) {
                    continue;
                }
                let kind = format!("{} {}", request.verb, request.resource);
                *sample.requests.entry(kind).or_default() += 1;
                if request.verb == "list" && request.code == 200 {
                    let kinds = sample.listed.entry((cluster, request.namespace));
                    let kind = format!("{}.{}", request.resource, request.group);
                    kinds.or_default().insert(kind.trim_end_matches('.').into());
                }
            }
        }
    }

    /// Runs `kubectl dr`, and returns its exit code and processor time.
    pub async fn dr(&self, words: &str) -> Result<(i32, f64)> {
        self.program(Command::new(&self.cli).args(words.split_whitespace()))
            .await
    }

    async fn program(&self, command: &mut Command) -> Result<(i32, f64)> {
        let before = children_cpu_seconds()?;
        let status = command
            .current_dir(&self.dir)
            .env("KUBECONFIG", self.dir.join("kubeconfig"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .await;
        let status = status.with_context(|| format!("running {:?}", command.as_std()))?;
        Ok((
            status.code().unwrap_or(-1),
            children_cpu_seconds()? - before,
        ))
    }

    /// The least of two runs, because the first also fills kubectl's cache of the discovery.
    async fn kubectl(&mut self, listed: (Place, BTreeSet<String>)) -> Result<f64> {
        if let Some(seconds) = self.kubectl_seconds.get(&listed) {
            return Ok(*seconds);
        }
        let ((cluster, namespace), kinds) = &listed;
        let mut command = Command::new("kubectl");
        command.args([
            "--cache-dir=kubectl",
            "--context",
            cluster,
            "-o=json",
            "get",
        ]);
        command.arg(Vec::from_iter(kinds.iter().map(String::as_str)).join(","));
        match namespace.as_str() {
            "" => command.arg("--all-namespaces"),
            namespace => command.args(["-n", namespace]),
        };
        let mut least = f64::MAX;
        for _ in 0..2 {
            let (code, seconds) = self.program(&mut command).await?;
            anyhow::ensure!(code == 0, "{:?} exited with {code}", command.as_std());
            least = least.min(seconds);
        }
        self.kubectl_seconds.insert(listed, least);
        Ok(least)
    }

    async fn ask(&self, path: &str, body: Option<&Value>) -> Result<i32> {
        let request = http::Request::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(format!("/api/v1{path}"))
            .header("content-type", "application/json");
        let body = body.map(Value::to_string).unwrap_or_default().into_bytes();
        let response = self.console.send(request.body(body.into())?).await?;
        let code = response.status().as_u16();
        response.into_body().collect_bytes().await?;
        Ok(code.into())
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Of the children of this process that have ended.
fn children_cpu_seconds() -> Result<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    // Their user and system time are the 14th and 15th fields after the name, in hundredths of a second.
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ticks: Result<f64, _> = fields.skip(13).take(2).map(str::parse::<f64>).sum();
    Ok(ticks? / 100.0)
}
