//! Sessions of a real `kubectl`, the same on this server and on a real kube-apiserver.
//!
//! `tests/sessions/*.session` are transcripts that a person can read and paste: commands for a shell, and what kubectl
//! 1.32 with kube-apiserver v1.34 printed. What no two runs share (ages, uids, times, revisions, addresses, tokens) has
//! a name in `<>` there. `differences.yaml` says where this server's answers print otherwise, and why that is right.
//!
//! The client comes from `KUBECTL` (default `kubectl`). `KUBEBUILDER_ASSETS` and `--include-ignored` check the transcripts against the
//! real server, and `UPDATE_RECORD=1` rewrites them from it. `SESSION=<text>` restricts both tests to the files whose
//! name contains the text.

mod client;
mod differences;
mod normal;
mod run;
mod transcript;

use std::path::PathBuf;

use farshore_apiserver::{ApiServer, Options, Tls};
use futures::{StreamExt, stream};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::differential::real;
use client::{Client, Server};
use differences::Table;
use transcript::Session;

/// Sessions under way at once: each is one process after the other.
const AT_ONCE: usize = 4;

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/sessions")
}

fn filter() -> Option<String> {
    std::env::var("SESSION").ok().filter(|f| !f.is_empty())
}

fn sessions() -> Vec<Session> {
    let filter = filter();
    let mut all = Session::read_all(&folder());
    all.retain(|s| filter.as_ref().is_none_or(|f| s.name.contains(f)));
    all
}

/// The exit code at the end of an output; none is success.
fn ended(output: &str) -> Option<&str> {
    output
        .lines()
        .last()
        .filter(|line| line.starts_with("[exit "))
}

/// A session with a server of its own, which listens and enforces RBAC.
async fn here(client: &Client, session: Session) -> (Session, Vec<String>) {
    let server = ApiServer::new(Options {
        rbac: true,
        ..Options::default()
    });
    let stop = CancellationToken::new();
    drop(server.spawn(stop.clone()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let (mut tls, authority) = Tls::self_signed(&["127.0.0.1", "localhost"]).unwrap();
    // The real server of the transcripts has no controller that publishes its authority.
    tls.authority = None;
    let (serving, until) = (server.clone(), stop.clone());
    tokio::spawn(async move { serving.serve_tls(listener, tls, until).await });
    let server = Server {
        url,
        authority,
        token: server.admin_token(),
    };
    let outputs = run::session(client, &server, &session).await;
    stop.cancel();
    (session, outputs)
}

#[tokio::test]
#[ignore = "runs kubectl 634 times: cargo xtask verify differential"]
async fn kubectl_prints_what_it_prints_of_a_real_kube_apiserver() {
    let client = Client::find().await;
    let ran: Vec<_> = stream::iter(sessions())
        .map(|session| here(&client, session))
        .buffered(AT_ONCE)
        .collect()
        .await;
    let mut table = Table::read(&folder());
    let mut open = Vec::new();
    for (session, outputs) in &ran {
        for (step, output) in session.steps.iter().zip(outputs) {
            if client.exact {
                open.extend(table.unexplained(session, step, output));
            } else if ended(&step.output) != ended(output) && !table.speaks_of(session, step) {
                open.push(format!("{} $ {}\n{output}\n", session.name, step.command));
            }
        }
    }
    assert!(
        open.is_empty(),
        "{} unexplained differences:\n{}",
        open.len(),
        open.concat()
    );
    let unused = table.unused();
    assert!(
        filter().is_some() || !client.exact || unused.is_empty(),
        "differences.yaml tells of what does not differ: {unused:#?}"
    );
}

#[test]
fn no_transcript_tells_how_long_ago_something_was() {
    let age = regex::Regex::new(r"(^|[ (])(\d+y)?\d+d([ )]|$)").unwrap();
    for session in Session::read_all(&folder()) {
        for step in &session.steps {
            let told: Vec<&str> = step.output.lines().filter(|l| age.is_match(l)).collect();
            assert!(told.is_empty(), "{}: {told:#?}", session.name);
        }
    }
}

#[tokio::test]
#[ignore = "needs a real API server: cargo xtask verify differential"]
async fn the_transcripts_are_what_a_real_kube_apiserver_lets_kubectl_print() {
    let assets = real::assets();
    let client = Client::find().await;
    assert!(
        client.exact,
        "the transcripts need their own version of kubectl"
    );
    let update = std::env::var("UPDATE_RECORD").is_ok_and(|v| v == "1");
    let started = real::RealServer::start(&assets).await;
    let server = Server {
        url: started.url(),
        authority: started.authority(),
        token: real::ADMIN.into(),
    };
    let mut wrong = String::new();
    // One after the other: they share the objects that are in no namespace.
    for mut session in sessions() {
        let outputs = run::session(&client, &server, &session).await;
        if update {
            for (step, output) in session.steps.iter_mut().zip(outputs) {
                step.output = output;
            }
            session.write(&folder());
            continue;
        }
        for (step, output) in session.steps.iter().zip(&outputs) {
            if step.output != *output {
                wrong += &format!(
                    "{} $ {}\nrecorded:\n{}\nnow:\n{output}\n",
                    session.name, step.command, step.output
                );
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "the transcripts are not what the real server makes kubectl print; UPDATE_RECORD=1 rewrites them:\n{wrong}"
    );
}
