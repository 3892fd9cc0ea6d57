//! Each activity is started during each other, at the same instant, and after its abort. Every pair has a VM of its own, and
//! many pairs share a lab. `FARSHORE_PAIRS` selects pairs by parts of their names, such as `Pause During Restore,With Test`.

mod driver;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use driver::{DISK_MIB, Operation, State, Subject, places};
use farshore_lab::objects::{annotation, condition};
use farshore_lab::topology::SITES;
use farshore_site_recovery_core::activity::Activity::{self, *};
use farshore_site_recovery_core::activity::{Verdict, verdict};
use farshore_site_recovery_core::drbd::restore::MARK;
use farshore_site_recovery_lab::user::Vm;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{options, pass, user};

/// Fewer than the zone fails over at a time.
const PAIRS_IN_A_LAB: usize = 24;
/// Seconds for which the second activity is watched. The guest takes longer to shut down, which keeps most first ones running.
const WINDOW: u64 = 6;
const SHUTDOWN: Duration = Duration::from_secs(9);
const LIMIT: Duration = Duration::from_secs(120);
/// Label of the nodes that a VM may use.
const POOL: &str = "example.com/pool";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Timing {
    During,
    With,
    AfterAborted,
}

#[derive(Clone, Copy)]
struct Pair {
    first: Activity,
    second: Activity,
    timing: Timing,
}

impl Pair {
    fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for timing in [Timing::During, Timing::With, Timing::AfterAborted] {
            for &first in Activity::ALL {
                all.extend(Activity::ALL.iter().map(|&second| Self {
                    first,
                    second,
                    timing,
                }));
            }
        }
        all.retain(|it| it.is_possible());
        all
    }

    fn is_possible(self) -> bool {
        let (first, second) = (places(self.first), places(self.second));
        let fits = match self.timing {
            Timing::During => first.first,
            Timing::With => first.second && self.first <= self.second,
            Timing::AfterAborted => first.aborted,
        };
        // A new VM has no point to restore.
        fits && second.second
            && (self.first != self.second || first.twice)
            && (self.first, self.second) != (Protect, Restore)
    }

    fn name(self) -> String {
        format!("{:?} {:?} {:?}", self.second, self.timing, self.first)
    }

    fn has(self, any: &[Activity]) -> bool {
        any.contains(&self.first) || any.contains(&self.second)
    }

    fn verdict(self) -> Verdict {
        // The table lets a VM move that is off. This one runs, so it needs its standby in sync.
        if (self.second, self.first) == (MovePrimary, DrainStandby) {
            return Verdict::Refuse;
        }
        // The roles change under a failover's lock.
        verdict(
            self.second,
            if self.first == RoleChange {
                PlannedFailover
            } else {
                self.first
            },
        )
    }

    /// Whether the second may end with this message, and without its result.
    fn explains(self, message: &str) -> bool {
        // The first has done the same, has changed the disks since the point, or the node was uncordoned meanwhile.
        let is_obsolete = ["AlreadyActive", "PointIncomplete", "not cordoned"]
            .iter()
            .any(|it| message.contains(it));
        // These never wait, be it for a resync.
        let is_immediate = [MovePrimary, MoveStandby, StartVm].contains(&self.second);
        self.verdict() == Verdict::Refuse || self.first == Unprotect || is_obsolete || is_immediate
    }

    /// A drain needs nodes that no other VM uses.
    fn own_nodes(self) -> usize {
        if self.has(&[DrainPrimary, DrainStandby]) {
            1 + usize::from(self.has(&[MovePrimary, MoveStandby]))
        } else {
            0
        }
    }

    fn vm(self, name: &str) -> Vm {
        let mut vm = Vm::new(name, name, 1, DISK_MIB);
        for (number, activity) in [(1, self.first), (2, self.second)] {
            // Only the point of several disks holds replication.
            if [RemoveDisk, Point].contains(&activity) {
                vm.disks.push((format!("{name}-{number}"), DISK_MIB));
            }
        }
        vm
    }
}

async fn until(
    what: &str,
    millis: u64,
    mut holds: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    let deadline = Instant::now() + LIMIT;
    while !holds().await? {
        ensure!(Instant::now() < deadline, "timed out waiting for {what}");
        sleep(Duration::from_millis(millis)).await;
    }
    Ok(())
}

/// Whether the VM runs, and either can fail over or has no request.
async fn is_settled(subject: &Subject) -> Result<bool> {
    let (request, places) = (
        subject.get("ProtectionRequest").await?,
        subject.lab.guests.places(&subject.vm.key()),
    );
    let [site] = &places[..] else {
        return Ok(false);
    };
    Ok(request.is_null()
        || request["spec"]["sourceCluster"] == **site
            && request["status"]["phase"] == "Protected"
            && condition(&request, "Recoverable")["status"] == "True"
            && condition(&subject.get("ProtectionGroup").await?, "Ready")["status"] == "True")
}

async fn prepare(pair: Pair, subject: &Subject, pool: &str) -> Result<()> {
    let select =
        |vm: &mut Value| vm["spec"]["template"]["spec"]["nodeSelector"] = json!({POOL: pool});
    subject
        .user()
        .create_vm_with("east", &subject.vm, |_| {}, select)
        .await?;
    subject.user().vm_runs("east", &subject.vm).await?;
    if pair.first != Protect {
        subject.protect().await?;
        until("the protection", 2000, async || is_settled(subject).await).await?;
    }
    if pair.has(&[Restore]) {
        subject.schedule_points("24h").await?;
        until("a point", 2000, async || {
            Ok(!subject.points().await?.is_empty() && is_settled(subject).await?)
        })
        .await?;
    }
    Ok(())
}

/// Compares what the second activity does while the first runs with the table.
async fn check_verdict(
    pair: Pair,
    first: &mut Operation<'_>,
    second: &mut Operation<'_>,
) -> Result<()> {
    let expected = pair.verdict();
    for elapsed in 0..=WINDOW {
        // In this order: a first one that runs afterwards has been running all the time.
        let state = second.state().await?;
        if first.state().await? != State::Running {
            // These may end sooner than they can be read.
            let is_brief = [
                RoleChange,
                MoveStandby,
                AddDisk,
                RemoveDisk,
                Point,
                Test,
                Verify,
            ]
            .contains(&pair.first);
            ensure!(
                elapsed > 0 || is_brief || expected == Verdict::Preempt,
                "the first has ended too early"
            );
            break;
        }
        let agrees = match state {
            State::Waiting => {
                elapsed < WINDOW
                    || expected != Verdict::Refuse
                    || pair.has(&[MovePrimary, MoveStandby])
            }
            // Both go to west. Once the first has assigned the group to it, the second has nothing to wait for.
            State::Refused(ref why)
                if pair.first == RoleChange && why.contains("AlreadyActive") =>
            {
                true
            }
            State::Refused(_) => expected == Verdict::Refuse,
            State::Running | State::Finishing | State::Done => {
                matches!(expected, Verdict::Allow | Verdict::Preempt)
            }
        };
        ensure!(
            agrees,
            "the table says {expected:?}, but after {elapsed} s it is {state:?}"
        );
        pass(1).await;
    }
    Ok(())
}

async fn run_pair(pair: Pair, subject: &Subject, pool: &str) -> Result<()> {
    prepare(pair, subject, pool).await?;
    let (guests, key) = (&subject.lab.guests, subject.vm.key());
    if pair.timing == Timing::During
        && ![HalfRestored, RoleChange, RemoveDisk].contains(&pair.first)
    {
        guests.set_shutdown_time(&key, SHUTDOWN);
    }
    let aborts_swap = (pair.first, pair.timing) == (Restore, Timing::AfterAborted);
    if aborts_swap {
        subject.block_swap(true).await?;
    }
    let mut first = Operation::start(subject, pair.first, 1).await?;
    if pair.timing != Timing::With {
        until("the first to begin", 100, async || {
            match first.state().await? {
                State::Refused(why) => bail!("the first was refused: {why}"),
                state => Ok(state != State::Waiting),
            }
        })
        .await?;
    }
    if pair.timing == Timing::AfterAborted {
        if aborts_swap {
            until("the swap", 100, async || {
                Ok(!annotation(&subject.resource("west").await?, MARK).is_empty())
            })
            .await?;
        }
        first.abort().await?;
        until("the abort", 200, async || {
            Ok(first.state().await? != State::Running)
        })
        .await?;
    }
    let mut second = Operation::start(subject, pair.second, 2).await?;
    let began = Instant::now();
    let agrees = match pair.timing {
        Timing::During => check_verdict(pair, &mut first, &mut second).await,
        Timing::With | Timing::AfterAborted => Ok(()),
    };
    tokio::time::sleep_until(began + Duration::from_secs(WINDOW)).await;
    guests.set_shutdown_time(&key, Duration::from_secs(1));
    if aborts_swap {
        subject.block_swap(false).await?;
    }
    if pair.first == HalfRestored && [Restore, MovePrimary].contains(&pair.second) {
        until("the second to end", 2000, async || {
            Ok(second.state().await? == State::Done)
        })
        .await?;
    }
    if pair.timing == Timing::During && pair.verdict() == Verdict::Preempt {
        until("the preemption", 1000, async || {
            Ok(second.state().await? != State::Waiting)
        })
        .await?;
    }
    first.release().await?;
    second.release().await?;
    let mut states = Vec::new();
    let ended = until("both to end, and the VM to run", 2000, async || {
        states = vec![first.state().await?, second.state().await?];
        first.follow_advice().await?;
        second.follow_advice().await?;
        Ok(states
            .iter()
            .all(|it| matches!(it, State::Done | State::Refused(_)))
            && is_settled(subject).await?)
    })
    .await;
    println!("{}: {states:?}", pair.name());
    ended.with_context(|| format!("{states:?}"))?;
    if let State::Refused(why) = &states[1] {
        ensure!(pair.explains(why), "the second has failed: {why}");
    }
    let is_restored = [pair.first, pair.second]
        .iter()
        .zip(&states)
        .any(|it| it == (&Restore, &State::Done))
        || aborts_swap;
    check_data(subject, is_restored).await.and(agrees)
}

/// The first disk, which no activity removes, has every acknowledged write on each site that keeps it. A restore
/// discards the last ones.
async fn check_data(subject: &Subject, is_restored: bool) -> Result<()> {
    let vm = Vm {
        disks: subject.vm.disks[..1].to_vec(),
        ..subject.vm.clone()
    };
    let sites = match subject.get("ProtectionRequest").await? {
        Value::Null => subject.lab.guests.places(&vm.key()),
        _ => SITES.map(String::from).into(),
    };
    for site in sites {
        for found in subject.user().verify(&site, &vm).await?.values() {
            ensure!(
                found.is_complete() != is_restored && found.present > 0,
                "on {site}: {found:?}"
            );
        }
    }
    Ok(())
}

/// Returns what went wrong.
async fn run_in_one_lab(pairs: &[Pair]) -> Result<Vec<String>> {
    let pool = |number: usize| {
        if pairs[number].own_nodes() == 0 {
            "shared".to_owned()
        } else {
            format!("own{number}")
        }
    };
    let mut pools = vec!["shared".to_owned(); 2];
    pools.extend((0..pairs.len()).flat_map(|number| vec![pool(number); pairs[number].own_nodes()]));
    let mut options = options();
    options.nodes = pools.len();
    options.timings.guest_write = Duration::from_millis(500);
    let lab = Arc::new(SiteRecoveryLab::start(options, CancellationToken::new()).await?);
    // The workload managers must not be on a node that is drained.
    for is_installed in [false, true] {
        for (site, (number, pool)) in SITES
            .into_iter()
            .flat_map(|site| (1..).zip(&pools).map(move |it| (site, it)))
        {
            let node = json!({"metadata": {"labels": {POOL: pool}}, "spec": {"unschedulable": !is_installed && number > 2}});
            lab.objects(site, "Node", "")
                .patch(&format!("{site}-{number}"), node)
                .await?;
        }
        if !is_installed {
            user(&lab).create_zone().await?;
        }
    }
    points::allow(&lab).await?;
    // Writes are then in flight while the activities begin.
    lab.drbd.set_latency(Duration::from_millis(100));
    let runs = pairs.iter().enumerate().map(async |(number, &pair)| {
        let subject = Subject {
            lab: lab.clone(),
            vm: pair.vm(&format!("vm{number}")),
        };
        let error = run_pair(pair, &subject, &pool(number)).await.err()?;
        let (request, group) = (
            subject.get("ProtectionRequest").await,
            subject.get("ProtectionGroup").await,
        );
        let (request, group) = (request.unwrap_or_default(), group.unwrap_or_default());
        let reports = [
            (&request, "Protected"),
            (&request, "Recoverable"),
            (&group, "Ready"),
        ]
        .map(|(object, type_)| condition(object, type_)["message"].to_string());
        Some(format!(
            "{} (vm{number}): {error:#}\n    {}",
            pair.name(),
            reports.join("\n    ")
        ))
    });
    let mut failures = Vec::from_iter(futures::future::join_all(runs).await.into_iter().flatten());
    failures.extend(lab.guests.violations());
    Ok(failures)
}

fn run(mut pairs: Vec<Pair>) {
    if let Ok(parts) = std::env::var("FARSHORE_PAIRS") {
        pairs.retain(|pair| parts.split(',').any(|part| pair.name().contains(part)));
    }
    let mut failures = Vec::new();
    for pairs in pairs.chunks(PAIRS_IN_A_LAB) {
        // A lab's tasks end with its runtime.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap();
        failures.extend(
            tokio::task::LocalSet::new()
                .block_on(&runtime, Box::pin(run_in_one_lab(pairs)))
                .unwrap(),
        );
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A pair costs about a second, so the gate has every seventh of those that conflict.
#[test]
#[ignore = "long, so the gate runs it apart: cargo xtask verify pairs"]
fn a_sample_of_the_pairs_in_virtual_time() {
    let conflicts = Pair::all()
        .into_iter()
        .filter(|it| it.verdict() != Verdict::Allow);
    // The second is the failover of a group whose member is still being protected.
    run(conflicts.skip(1).step_by(7).collect());
}

#[test]
#[ignore = "takes minutes: cargo xtask verify pairs"]
fn all_pairs_in_virtual_time() {
    run(Pair::all());
}
