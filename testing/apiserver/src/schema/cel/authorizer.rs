//! `authorizer` of match conditions: what the user of a request, or a ServiceAccount, may do.
//!
//! Source: the Kubernetes documentation, Common Expression Language in Kubernetes, "Kubernetes authorizer library".

use std::sync::Arc;

use kube_cel::cel::Value as Cel;
use kube_cel::cel::objects::Opaque;

use super::failure::Failure;
use super::types::Type;

/// The variable, and the part of it that stands for the request that is being admitted.
pub(super) const VARIABLE: &str = "authorizer";
pub(super) const OF_REQUEST: &str = "requestResource";
/// What asking costs.
pub(super) const PRICE: u64 = 350_000;

/// What is asked. A path is asked about where there is one, else a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Question {
    /// Namespace and name of the ServiceAccount; the user of the request where there is none.
    pub account: Option<(String, String)>,
    pub path: String,
    pub group: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    pub verb: String,
}

/// Answers: whether it is allowed, and why.
pub(crate) type Ask<'a> = &'a dyn Fn(&Question) -> (bool, String);

/// How far a question has been put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Nothing,
    Path,
    Group,
    Resource,
}

#[derive(Debug, PartialEq, Eq)]
struct Authorizer {
    stage: Stage,
    question: Question,
    of_request: Option<Question>,
}

#[derive(Debug, PartialEq, Eq)]
struct Answer {
    allowed: bool,
    reason: String,
}

impl Opaque for Authorizer {
    fn runtime_type_name(&self) -> &str {
        match self.stage {
            Stage::Nothing => "kubernetes.authorization.Authorizer",
            Stage::Path => "kubernetes.authorization.PathCheck",
            Stage::Group => "kubernetes.authorization.GroupCheck",
            Stage::Resource => "kubernetes.authorization.ResourceCheck",
        }
    }
}

impl Opaque for Answer {
    fn runtime_type_name(&self) -> &str {
        "kubernetes.authorization.Decision"
    }
}

fn at(stage: Stage, question: Question) -> Cel {
    Cel::Opaque(Arc::new(Authorizer {
        stage,
        question,
        of_request: None,
    }))
}

/// The value of the variable.
pub(crate) fn of(request: Question) -> Cel {
    Cel::Opaque(Arc::new(Authorizer {
        stage: Stage::Nothing,
        question: Question::default(),
        of_request: Some(request),
    }))
}

/// The type of the variable.
pub(super) fn variable() -> (&'static str, Type) {
    let name = "kubernetes.authorization.Authorizer";
    (VARIABLE, Type::Library(name.into()))
}

/// The type of [`OF_REQUEST`].
pub(super) fn of_request() -> Type {
    Type::Library("kubernetes.authorization.ResourceCheck".into())
}

/// A field of the variable; `None` where the value is another.
pub(super) fn field(value: &Cel, name: &str) -> Option<Cel> {
    let Cel::Opaque(opaque) = value else {
        return None;
    };
    let request = opaque.downcast_ref::<Authorizer>()?.of_request.clone()?;
    (name == OF_REQUEST).then(|| at(Stage::Resource, request))
}

/// Whether a call asks.
pub(super) fn asks(name: &str, given: &[Cel]) -> bool {
    name == "check"
        && matches!(given, [Cel::Opaque(o), _] if o.downcast_ref::<Authorizer>().is_some())
}

/// Calls a function of the library; `None` if it is none.
pub(super) fn call(
    name: &str,
    given: &[Cel],
    ask: Option<Ask<'_>>,
) -> Option<Result<Cel, Failure>> {
    let Some((Cel::Opaque(opaque), rest)) = given.split_first() else {
        return None;
    };
    if let Some(answer) = opaque.downcast_ref::<Answer>() {
        return Some(Ok(match (name, rest) {
            ("allowed", []) => Cel::Bool(answer.allowed),
            ("reason", []) => Cel::from(answer.reason.as_str()),
            // The rules of RBAC are always there to be read.
            ("errored", []) => Cel::Bool(false),
            ("error", []) => Cel::from(""),
            _ => return None,
        }));
    }
    let so_far = opaque.downcast_ref::<Authorizer>()?;
    let mut question = so_far.question.clone();
    let mut texts = Vec::new();
    for value in rest {
        let Cel::String(text) = value else {
            return Some(Err(Failure::Overload));
        };
        texts.push(text.as_str());
    }
    let filled = |what: &str, text: &str| match text.trim().is_empty() {
        true => Err(Failure::Broken(format!("{what} must not be empty"))),
        false => Ok(()),
    };
    let next = match (so_far.stage, name, texts.as_slice()) {
        (Stage::Nothing, "path", [path]) => {
            question.path = (*path).to_owned();
            filled("path", path).map(|()| Stage::Path)
        }
        (Stage::Nothing, "group", [group]) => {
            question.group = (*group).to_owned();
            Ok(Stage::Group)
        }
        (Stage::Nothing, "serviceAccount", [namespace, name]) => {
            question.account = Some(((*namespace).to_owned(), (*name).to_owned()));
            account(namespace, name).map(|()| Stage::Nothing)
        }
        (Stage::Group, "resource", [resource]) => {
            question.resource = (*resource).to_owned();
            filled("resource", resource).map(|()| Stage::Resource)
        }
        (Stage::Resource, "subresource", [subresource]) => {
            question.subresource = (*subresource).to_owned();
            Ok(Stage::Resource)
        }
        (Stage::Resource, "namespace", [namespace]) => {
            question.namespace = (*namespace).to_owned();
            Ok(Stage::Resource)
        }
        (Stage::Resource, "name", [name]) => {
            question.name = (*name).to_owned();
            Ok(Stage::Resource)
        }
        (Stage::Path | Stage::Resource, "check", [verb]) => {
            question.verb = (*verb).to_owned();
            let (allowed, reason) = ask?(&question);
            return Some(Ok(Cel::Opaque(Arc::new(Answer { allowed, reason }))));
        }
        _ => return None,
    };
    Some(next.map(|stage| at(stage, question)))
}

fn account(namespace: &str, name: &str) -> Result<(), Failure> {
    let refuse = |what: &str, why: String| {
        Err(Failure::Broken(format!(
            "Invalid service account {what}: {why}"
        )))
    };
    if let Some(why) = crate::names::name_problem(crate::names::NameRule::Subdomain, name) {
        return refuse("name", why);
    }
    match crate::names::name_problem(crate::names::NameRule::Label, namespace) {
        Some(why) => refuse("namespace", why),
        None => Ok(()),
    }
}
