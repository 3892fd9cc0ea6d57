//! Process `plan-operator`, on the hub: it checks RecoveryPlans, tests them on schedule, and executes RecoveryRuns.

mod certificate;
mod facts;
mod grant;
mod metrics;
mod webhooks;

use std::time::Duration;

use farshore_common::kind::{DEFINITION, ROLE_BINDING};
pub use farshore_plan_api::IMAGE;
use farshore_plan_api::{COPY, FINALIZER, GROUP, OPERATOR, RecoveryPlan, RecoveryRun, crds};
use farshore_plan_core::{Settings, copies, migrate, readiness, run};
use farshore_runtime::definitions::Definitions;
use farshore_runtime::frame::{self, Controller, Engine, Frame, Watch};
use farshore_runtime::metrics::Metrics;
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_runtime::{Process, ProcessError, beside, leader, serve};
use futures::future::BoxFuture;

type Result<T, E = ReconcileError> = std::result::Result<T, E>;

/// Each change of an engine's object wakes its plans, and a failover makes many.
const PLAN_PACE: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Context {
    frame: Frame,
    settings: Settings,
}

impl AsMut<Frame> for Context {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

fn settings(process: &Process) -> Result<Settings, ProcessError> {
    let user = process.optional("PROBE_USER").map(str::parse).transpose();
    Ok(Settings {
        values: serde_json::from_str(process.required("CHART_VALUES")?).unwrap_or_default(),
        probe_image: process.required("PROBE_IMAGE")?.into(),
        site_probe_images: serde_json::from_str(
            process.optional("PROBE_SITE_IMAGES").unwrap_or("{}"),
        )
        .map_err(|_| {
            ProcessError::new(
                "PROBE_SITE_IMAGES must map sites to images; correct the value probe.siteImages",
            )
        })?,
        probe_user: user.map_err(|_| {
            ProcessError::new("PROBE_USER must be a number; set the value probe.runAsUser")
        })?,
        ..Settings::default()
    })
}

/// Runs the process until it is shut down or loses its Lease.
pub fn run(process: Process) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let engine = Engine {
            manager: OPERATOR,
            group: GROUP,
            all_namespaces: true,
            // A hub may have many Jobs and Secrets that concern no plan, and a site's credential need not watch.
            watch: Box::new(|site, read| {
                let is_custom = read.api_version.contains('.')
                    && ![ROLE_BINDING.kind, DEFINITION.kind].contains(&&*read.kind);
                (site.is_none() && is_custom).then(|| Watch::cache(read.everywhere()))
            }),
            kubeconfig: None,
            remote_read_timeout: Duration::from_secs(5),
            // Else a misspelled field of a Job would be dropped.
            strict: true,
            migrations: migrate::STEPS,
        };
        let cx = Context {
            frame: Frame::new(&process, engine),
            settings: settings(&process)?,
        };
        let cached = cx.frame.cached();
        let metrics = serve::metrics(
            &cx.frame,
            Metrics::new(move || metrics::read(cached.clone())),
        );
        // On the heap: it is large, and each future around it would have a copy on the stack.
        let admission = Box::pin(beside(
            certificate::keep(&cx.frame),
            serve::webhooks(&process, webhooks::all(&cx.frame)),
        ));
        let led = Box::pin(leader::lead(&process, OPERATOR, async {
            Definitions::new(crds()).bootstrap(&cx.frame).await?;
            let plans = Controller::new(&cx, |cx, plan| Box::pin(reconcile_plan(cx, plan)));
            let runs = Controller::new(&cx, |cx, run| Box::pin(reconcile_run(cx, run)));
            frame::run(
                &cx.frame,
                vec![plans.paced(frame::Pace::every(PLAN_PACE)), runs],
            )
            .await;
            Ok(())
        }));
        frame::with_watches(&cx.frame, beside(metrics, beside(admission, led))).await
    })
}

async fn reconcile_plan(cx: &Context, mut plan: RecoveryPlan) -> Result<Requeue> {
    let frame = &cx.frame;
    let settings = &Settings {
        hub: frame.hub_at_least(0).await?,
        ..cx.settings.clone()
    };
    // Without the binding, the status names what cannot be read.
    let granted = grant::ensure(frame, "RecoveryPlan", &plan.metadata).await;
    if plan.metadata.deletion_timestamp.is_some() {
        let copies = facts::decide(frame, &plan.metadata, |facts| {
            copies::remove(&plan, facts, settings)
        })
        .await;
        if let Err(error) = facts::execute(frame, &plan.metadata, &copies).await {
            tracing::warn!(%error, "the copy of a deleted plan stays on a site");
        }
        frame.remove_finalizer(&mut plan, COPY).await?;
        return Ok(Requeue::Change);
    }
    if plan.status.is_none() && grant::is_awaited(frame, &plan.metadata).await {
        return Ok(Requeue::After(grant::POLL));
    }
    frame.add_finalizer(&mut plan, COPY).await?;
    let last_error = frame.failed_steps();
    let decide =
        |facts: &_| readiness::decide(&plan, facts, settings, last_error.as_ref(), frame.now());
    let decision = facts::decide(frame, &plan.metadata, decide).await;
    let copied = facts::execute(frame, &plan.metadata, &decision.copies).await;
    frame.record_steps(&copied);
    let done = facts::execute(frame, &plan.metadata, &decision.commands).await;
    let mut status = decision.status;
    if done.is_err() {
        readiness::keep_due(&mut status, plan.status.as_ref());
    }
    frame.write_status(&mut plan, &status).await?;
    frame.publish(&plan, &decision.notes).await;
    granted.and(done).map(|()| Requeue::After(decision.again))
}

async fn reconcile_run(cx: &Context, mut run: RecoveryRun) -> Result<Requeue> {
    let Context { frame, settings } = cx;
    if !run.has_ended() {
        frame.add_finalizer(&mut run, FINALIZER).await?;
        if let Err(error) = grant::ensure(frame, "RecoveryRun", &run.metadata).await {
            tracing::debug!(%error, "the run has only its plan's permissions");
        }
        if run.status.is_none() && grant::is_awaited(frame, &run.metadata).await {
            return Ok(Requeue::After(grant::POLL));
        }
    }
    let last_error = frame.failed_steps();
    let decide = |facts: &_| run::decide(&run, facts, settings, last_error.as_ref(), frame.now());
    let decision = facts::decide(frame, &run.metadata, decide).await;
    // A run that has ended does not repeat its last commands, so they must not be lost with the process.
    let ends = decision.status.completion_time.is_some();
    if ends {
        let sent = facts::execute(frame, &run.metadata, &decision.commands).await;
        // A success must not clear the error that has ended the run: the reconcile is repeated at its first write.
        if sent.is_err() {
            frame.record_steps(&sent);
        }
    }
    // It is a conflict if the run was paused or aborted meanwhile, and then nothing is sent.
    frame.write_status(&mut run, &decision.status).await?;
    frame.publish(&run, &decision.notes).await;
    if ends {
        frame.remove_finalizer(&mut run, FINALIZER).await?;
    } else {
        frame.record_steps(&facts::execute(frame, &run.metadata, &decision.commands).await);
    }
    Ok(decision.again.into())
}
