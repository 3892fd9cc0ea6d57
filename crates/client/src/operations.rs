//! Answers the questions of a proposal, and sends its writes, for the CLI and the console alike.

use farshore_common::problem::split_command;
use farshore_common::{object, words};
use farshore_runtime::rejection::{Rejection, classify};
use farshore_workloads::board::operations::with_requester;
use farshore_workloads::board::{Board, HubObjects};
use farshore_workloads::propose::request::{self, Existing};
use farshore_workloads::propose::{
    self, Answers, Blocker, BlockerKind, Context, Intent, Proposal, Question, Write,
};
use futures::future::join;
use futures::{StreamExt, stream};
use jiff::Timestamp;
use kube::Client;
use serde_json::{Value, json};

use crate::{plans, rest};

/// Requests at a time.
const CONCURRENCY: usize = 16;

/// The hub, and what its user has read of it.
#[derive(Clone, Copy)]
pub struct Proposer<'a> {
    pub hub: &'a Client,
    pub objects: &'a HubObjects,
    pub board: &'a Board,
    pub now: Timestamp,
}

impl Proposer<'_> {
    pub async fn propose(self, intent: &Intent) -> Proposal {
        self.decide(|cx| propose::propose(cx, intent)).await
    }

    /// Decides without asking the hub. That tells what would fail over, but not whether it can.
    pub fn foresee<T>(self, decide: impl FnOnce(&Context) -> T) -> T {
        decide(&Context {
            objects: self.objects,
            board: self.board,
            answers: &Answers::default(),
            now: self.now,
        })
    }

    /// Decides again until all that the decision asks is answered.
    pub async fn decide<T>(self, decide: impl Fn(&Context) -> T) -> T {
        let mut answers = Answers::default();
        loop {
            let (questions, queries) = {
                let decision = decide(&Context {
                    objects: self.objects,
                    board: self.board,
                    answers: &answers,
                    now: self.now,
                });
                let missing = (answers.take_missing(), answers.facts.take_missing());
                if missing.0.is_empty() && missing.1.is_empty() {
                    return decision;
                }
                missing
            };
            let asked = Vec::from_iter(questions.iter().map(|one| answer(self.hub, one)));
            let asked = stream::iter(asked)
                .buffered(CONCURRENCY)
                .collect::<Vec<_>>();
            let (given, facts) = join(asked, plans::answer_all(self.hub, &queries)).await;
            for (question, answer) in questions.into_iter().zip(given) {
                answers.answer(question, answer);
            }
            for (query, fact) in queries.into_iter().zip(facts) {
                answers.facts.answer(query, fact);
            }
        }
    }
}

async fn answer(hub: &Client, question: &Question) -> Result<Value, Blocker> {
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let answer = match question {
        Question::Get(path) => rest::found(rest::get(hub, path).await).map(|found| json!(found)),
        Question::List(path) => rest::list(hub, path).await.map(Value::from),
        Question::Create(new) => try_create(hub, &parse(new)).await.map(Value::from),
        Question::Patch(patch) => {
            let patch = parse(patch);
            let warnings = rest::patch_warnings(hub, &rest::path_of(&patch), &patch).await;
            warnings.map(Value::from)
        }
    };
    answer.map_err(|error| blocker(&error))
}

/// The warnings of a dry run. Like the create itself, it joins an equal object that is there already.
pub(crate) async fn try_create(hub: &Client, new: &Value) -> kube::Result<Vec<String>> {
    let new = request::for_dry_run(new);
    match rest::warnings(hub, &rest::collection_of(&new), &new).await {
        Err(error) if is_taken(&error) && has_equal(hub, &new).await => Ok(Vec::new()),
        warnings => warnings,
    }
}

async fn has_equal(hub: &Client, new: &Value) -> bool {
    let stored = rest::get(hub, &rest::path_of(new)).await;
    stored.is_ok_and(|stored| request::existing(new, &stored) == Existing::Same)
}

fn is_taken(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.reason == "AlreadyExists")
}

/// A failed request as the reason not to go on.
pub fn blocker(error: &kube::Error) -> Blocker {
    let (rejection, message) = classify(error, "the hub");
    let kind = match rejection {
        Rejection::Unauthorized => BlockerKind::Unauthorized,
        Rejection::Forbidden => BlockerKind::Forbidden,
        Rejection::NotFound | Rejection::NotServed => BlockerKind::NotFound,
        Rejection::Invalid(409) => BlockerKind::Conflict,
        Rejection::Denied | Rejection::Invalid(_) => BlockerKind::Denied,
        Rejection::InvalidCertificate | Rejection::Unavailable | Rejection::Other => {
            BlockerKind::Unavailable
        }
    };
    // Other messages may begin with a name, which keeps its case.
    let mut message = match message.strip_prefix("the ") {
        Some(rest) => format!("The {rest}"),
        None => message,
    };
    // A full stop would become a part of the command.
    if split_command(&message).1.is_none() {
        message.push('.');
    }
    Blocker::new(kind, message)
}

/// Who sends writes.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    pub hub: &'a Client,
    /// The field manager, which is the tool's name.
    pub manager: &'a str,
    /// Recorded with each request that begins an operation.
    pub user: Option<&'a str>,
    pub now: Timestamp,
}

/// The result of a write.
#[derive(Clone, Debug)]
pub struct Sent {
    /// As it is afterwards.
    pub object: Value,
    pub effect: Effect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Created,
    /// An equal object was there already.
    Joined,
    Patched,
    Deleted,
}

/// The first write of a proposal that has failed.
#[derive(Debug)]
pub struct Unsent {
    pub error: kube::Error,
    /// The `namespace/name` of each write that has failed.
    pub failed: Vec<String>,
    /// The others.
    pub sent: Vec<Sent>,
}

impl Sender<'_> {
    /// The members of a Ramen group wait for each other, so several patches are all tried as a dry run before the first counts.
    /// Creates are sent first.
    pub async fn send(self, writes: &[Write]) -> Result<Vec<Sent>, Box<Unsent>> {
        let patches = Vec::from_iter(
            writes
                .iter()
                .filter(|write| matches!(write, Write::Patch(_))),
        );
        if patches.len() > 1
            && let Err(mut unsent) = self.send_all(patches, "&dryRun=All").await
        {
            unsent.sent.clear();
            return Err(unsent);
        }
        // A patch may name what is created.
        let (creates, others): (Vec<_>, Vec<_>) = writes
            .iter()
            .partition(|write| matches!(write, Write::Create(_)));
        let mut sent = self.send_all(creates, "").await?;
        match self.send_all(others, "").await {
            Ok(later) => {
                sent.extend(later);
                Ok(sent)
            }
            Err(mut unsent) => {
                unsent.sent.splice(..0, sent);
                Err(unsent)
            }
        }
    }

    async fn send_all(self, writes: Vec<&Write>, query: &str) -> Result<Vec<Sent>, Box<Unsent>> {
        let query = format!("?fieldManager={}{query}", self.manager);
        let requests = Vec::from_iter(writes.iter().map(|write| self.send_one(write, &query)));
        let results: Vec<_> = stream::iter(requests).buffered(CONCURRENCY).collect().await;
        let (mut sent, mut failed, mut first) = (Vec::new(), Vec::new(), None);
        for (write, result) in writes.into_iter().zip(results) {
            match result {
                Ok(one) => sent.push(one),
                Err(error) => {
                    failed.push(object::path(write.object()));
                    first.get_or_insert(error);
                }
            }
        }
        match first {
            Some(error) => Err(Box::new(Unsent {
                error,
                failed,
                sent,
            })),
            None => Ok(sent),
        }
    }

    async fn send_one(self, write: &Write, query: &str) -> kube::Result<Sent> {
        let mut object = with_requester(write.object(), self.user);
        let effect = match write {
            Write::Create(_) if object["metadata"]["uid"].is_string() => {
                return self.join(&object).await;
            }
            Write::Create(_) => return self.create(object, query).await,
            Write::Patch(_) => {
                object = rest::patch(self.hub, &(rest::path_of(&object) + query), &object).await?;
                Effect::Patched
            }
            Write::Delete(_) => {
                let only = json!({ "uid": object["metadata"]["uid"] });
                rest::found(rest::delete(self.hub, &rest::path_of(&object), Some(only)).await)?;
                object["metadata"]["deletionTimestamp"] = json!(words::moment(self.now));
                Effect::Deleted
            }
        };
        Ok(Sent { object, effect })
    }

    /// The user has agreed to no new request, so none is made if this one has ended meanwhile. Joining takes the same permission.
    async fn join(self, running: &Value) -> kube::Result<Sent> {
        let tried = request::for_dry_run(running);
        if let Err(error) = rest::warnings(self.hub, &rest::collection_of(&tried), &tried).await
            && classify(&error, "").0 == Rejection::Forbidden
        {
            return Err(error);
        }
        let object = rest::get(self.hub, &rest::path_of(running)).await?;
        Ok(Sent {
            object,
            effect: Effect::Joined,
        })
    }

    async fn create(self, mut new: Value, query: &str) -> kube::Result<Sent> {
        let collection = rest::collection_of(&new) + query;
        loop {
            let error = match rest::create(self.hub, &collection, &new).await {
                Ok(object) => {
                    let effect = Effect::Created;
                    return Ok(Sent { object, effect });
                }
                Err(error) => error,
            };
            // Admission comes first, and may refuse a second request because of the first.
            let is_denied = classify(&error, "").0 == Rejection::Denied;
            if object::name(&new).is_empty() || !(is_denied || is_taken(&error)) {
                return Err(error);
            }
            let Ok(object) = rest::get(self.hub, &rest::path_of(&new)).await else {
                return Err(error);
            };
            match request::existing(&new, &object) {
                Existing::Same => {
                    let effect = Effect::Joined;
                    return Ok(Sent { object, effect });
                }
                Existing::Earlier { next_name } => new["metadata"]["name"] = next_name.into(),
                Existing::Other => return Err(error),
            }
        }
    }
}
