//! Carries out the requests of `kubectl dr check --link`, one at a time. They arrive, and are answered, with the renewals
//! of the agent's Lease.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use farshore_runtime::frame::lock;
use farshore_site_recovery_core::drbd::link_test::{
    Handshake, Probed, Request, Response, State, TASK_TIMEOUT, Task,
};
use futures::{StreamExt, stream};
use tokio::time::{sleep, timeout};

use crate::context::Agent;
use crate::link_state::PORT_NEEDED;

/// Pause between two handshakes, so that they do not queue behind each other or look like a flood.
const GAP: Duration = Duration::from_millis(5);
/// Handshakes that may wait at one time. Each takes a file descriptor.
const AT_ONCE: usize = 256;
/// With fewer ports, they are probed repeatedly, so that loss shows.
const FEWEST_HANDSHAKES: usize = 200;
/// How long a result stays on the Lease.
const RESULT_LIFETIME: Duration = Duration::from_secs(30);

/// Never returns.
pub(crate) async fn serve(agent: &Agent) {
    let mut requests = agent.link.request.subscribe();
    loop {
        let request = requests.borrow_and_update().clone();
        let answer = async {
            if let Some(request) = &request {
                tracing::info!(peer = %request.peer, "measuring the link on request");
                respond(agent, request, State::Running);
                let ended = timeout(TASK_TIMEOUT, carry_out(agent, request)).await;
                agent.link.close_listener();
                let late = |_| State::Aborted("timed out".into());
                respond(agent, request, ended.unwrap_or_else(late));
                sleep(RESULT_LIFETIME).await;
            }
            *lock(&agent.link.response) = None;
            std::future::pending::<()>().await;
        };
        // A request that is replaced or withdrawn ends at once.
        tokio::select! {
            biased;
            _ = requests.changed() => agent.link.close_listener(),
            () = answer => {}
        }
    }
}

fn respond(agent: &Agent, request: &Request, state: State) {
    let id = request.id.clone();
    *lock(&agent.link.response) = Some(Response { id, state });
}

async fn carry_out(agent: &Agent, request: &Request) -> State {
    if let Some(why) = request.refusal() {
        return State::Aborted(why);
    }
    match request.task {
        Task::Probe(ref ports) => State::Probed(probe(agent, request, ports).await),
        Task::Receive(port) => receive(agent, request, port).await,
        Task::Send(port) if agent.memory.has_port(port) => State::Aborted(PORT_NEEDED.into()),
        Task::Send(port) => {
            let to = (request.peer, port).into();
            let sent = agent.kernel.send(request.local, to, &request.id).await;
            sent.map_or_else(State::Unreachable, State::Sent)
        }
    }
}

async fn probe(agent: &Agent, request: &Request, ports: &BTreeSet<u16>) -> Probed {
    let mut all = handshakes(agent, request, ports.iter().copied().collect()).await;
    let first = Probed::of(&all);
    if first.reachable > 0 {
        // Loss alone can fail a handshake, so a port counts as blocked only after a second one.
        let open = ports.difference(&first.blocked).cycle();
        let more = open.take(FEWEST_HANDSHAKES.saturating_sub(first.handshakes));
        let again = first.blocked.iter().chain(more).copied().collect();
        all.extend(handshakes(agent, request, again).await);
    }
    Probed::of(&all)
}

async fn handshakes(agent: &Agent, request: &Request, ports: Vec<u16>) -> Vec<Handshake> {
    let paced = stream::iter(ports).then(|port| async move {
        sleep(GAP).await;
        port
    });
    // A disk may have got the port since the request was made.
    let unused = paced.filter(|port| std::future::ready(!agent.memory.has_port(*port)));
    let handshake = |port| async move {
        let to = (request.peer, port).into();
        (port, agent.kernel.probe(Some(request.local), to).await)
    };
    unused.map(handshake).buffered(AT_ONCE).collect().await
}

async fn receive(agent: &Agent, request: &Request, port: u16) -> State {
    let taken_over = agent.link.taken_over.notified();
    {
        // Under the lock, so that a DRBDResource that comes now is either seen here or finds the listener.
        let mut listener = lock(&agent.link.listener);
        if agent.memory.has_port(port) {
            return State::Aborted(PORT_NEEDED.into());
        }
        let local = (request.local, port).into();
        match agent.kernel.receive(local, request.peer, &request.id) {
            Ok(transfer) => *listener = Some((port, transfer)),
            Err(error) => return State::Aborted(format!("cannot listen on {local}: {error}")),
        }
    }
    respond(agent, request, State::Listening);
    let transfer = poll_fn(|cx| match &mut *lock(&agent.link.listener) {
        Some((_, transfer)) => transfer.as_mut().poll(cx),
        None => Poll::Pending,
    });
    tokio::select! {
        biased;
        () = taken_over => State::Aborted(PORT_NEEDED.into()),
        received = transfer => received.map_or_else(State::Aborted, State::Received),
    }
}
