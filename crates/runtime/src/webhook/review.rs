//! AdmissionReviews and what they ask: read, and answered.

use farshore_common::admission::{Asked, Change, Reason, Refusal, Requester, Verdict};
use kube::core::admission::{
    AdmissionRequest, AdmissionResponse, AdmissionReview, META_API_VERSION_V1, META_KIND, Operation,
};
use kube::core::response::{StatusCause, StatusDetails};
use kube::core::{DynamicObject, Status};
use serde::de::DeserializeOwned;
use serde_json::Value;

type Question = AdmissionRequest<DynamicObject>;

/// What a review asks, with its objects as they came, but for `managedFields`. The error is a sentence for whoever sent it.
pub(super) fn read(body: &[u8]) -> Result<(Asked<Value>, Question), String> {
    let unreadable = |why: serde_json::Error| format!("this is no AdmissionReview: {why}");
    let mut review: Value = serde_json::from_slice(body).map_err(unreadable)?;
    // The objects are most of a review, so they are parsed only this once. Anything else in their place is refused below.
    let [new, old] = ["/request/object", "/request/oldObject"].map(|at| {
        let mut object = review.pointer_mut(at).filter(|it| it.is_object())?.take();
        // They are most of an object, and no webhook judges them.
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            metadata.remove("managedFields");
        }
        Some(object)
    });
    let review: AdmissionReview<DynamicObject> =
        serde_json::from_value(review).map_err(unreadable)?;
    let types = &review.types;
    if types.api_version != META_API_VERSION_V1 || types.kind != META_KIND {
        return Err(format!(
            "only {META_KIND} of {META_API_VERSION_V1} is understood, and this is {} of {}; set admissionReviewVersions to v1",
            types.kind, types.api_version
        ));
    }
    let request: Question = review
        .try_into()
        .map_err(|_| "this AdmissionReview has no request".to_string())?;
    let change = match (&request.operation, old, new) {
        (Operation::Create, _, Some(new)) => Change::Create { new },
        (Operation::Update, Some(old), Some(new)) => Change::Update { old, new },
        (Operation::Delete, Some(old), _) => Change::Delete { old },
        (Operation::Connect, ..) => return Err("nothing is reviewed at a CONNECT".into()),
        (operation, ..) => {
            return Err(format!(
                "this AdmissionReview lacks an object that {operation:?} has"
            ));
        }
    };
    let user = &request.user_info;
    let asked = Asked {
        change,
        by: Requester {
            username: user.username.clone().unwrap_or_default(),
            groups: user.groups.clone().unwrap_or_default(),
        },
        dry_run: request.dry_run,
    };
    Ok((asked, request))
}

/// A field that cannot be read as what it is to be.
pub(super) struct Unread {
    field: String,
    why: String,
}

impl Unread {
    /// The refusal of what nobody can judge.
    pub fn verdict(self) -> Verdict {
        let field = self.field;
        let place = if field.is_empty() {
            "this object".into()
        } else {
            field.clone()
        };
        let refusal = Refusal {
            reason: Reason::Invalid,
            message: format!("{place} cannot be read: {}", self.why),
            field: Some(field).filter(|f| !f.is_empty()),
        };
        Verdict {
            refusal: Some(refusal),
            warnings: Vec::new(),
        }
    }
}

/// The same question about objects of a type.
pub(super) fn typed<K: DeserializeOwned>(asked: &Asked<Value>) -> Result<Asked<K>, Unread> {
    let change = match &asked.change {
        Change::Create { new } => Change::Create { new: object(new)? },
        Change::Update { old, new } => Change::Update {
            // A stored object that cannot be read is mended by writing it: the new one is looked at first.
            new: object(new)?,
            old: object(old)?,
        },
        Change::Delete { old } => Change::Delete { old: object(old)? },
    };
    Ok(Asked {
        change,
        by: asked.by.clone(),
        dry_run: asked.dry_run,
    })
}

fn object<K: DeserializeOwned>(value: &Value) -> Result<K, Unread> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let field = error.path().to_string();
        Unread {
            // An object as a whole is told as a dot.
            field: if field == "." { String::new() } else { field },
            why: error.into_inner().to_string(),
        }
    })
}

/// The answer to a request.
pub(super) fn respond(request: &Question, verdict: Verdict) -> AdmissionResponse {
    let mut response = AdmissionResponse::from(request);
    if let Some(refusal) = &verdict.refusal {
        response.allowed = false;
        response.result = status(request, refusal);
    }
    response.warnings = Some(verdict.warnings).filter(|w| !w.is_empty());
    response
}

fn status(request: &Question, refusal: &Refusal) -> Status {
    let (reason, message) = (refusal.reason, &refusal.message);
    let cause = |field: &String| StatusCause {
        reason: match reason {
            Reason::Invalid => "FieldValueInvalid".into(),
            _ => "FieldValueForbidden".into(),
        },
        // kubectl prints the field before it.
        message: message
            .strip_prefix(&format!("{field}: "))
            .unwrap_or(message)
            .into(),
        field: field.clone(),
    };
    let mut status = Status::failure(message, reason.as_str()).with_code(reason.code());
    status.details = Some(StatusDetails {
        name: request.name.clone(),
        group: request.kind.group.clone(),
        kind: request.kind.kind.clone(),
        causes: refusal.field.iter().map(cause).collect(),
        uid: String::new(),
        retry_after_seconds: 0,
    });
    status
}
