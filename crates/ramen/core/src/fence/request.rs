//! One NetworkFence: what it asks for, and what csi-addons has answered.
//!
//! Its status has no generation. Only the message tells a successful fence from a successful unfence, and nothing tells
//! which addresses or which of two equal requests it is about. So the addresses of a NetworkFence never change, and each
//! change of its state is numbered and records the answer that stood before.

use farshore_common::object::{annotation, is_deleted, items, label, name, text};
use farshore_common::{Cause, ObjectRef, Seen};
use farshore_ramen_api::meta::annotations::{DR_CLUSTER, FENCE_REQUEST, PREVIOUS_RESULT};
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use serde_json::{Value, json};

/// `spec.fenceState`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Want {
    Fenced,
    Unfenced,
}

impl Want {
    pub fn of(fence: &Value) -> Self {
        match text(&fence["spec"]["fenceState"]) {
            "Unfenced" => Self::Unfenced,
            _ => Self::Fenced,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Fenced => "Fenced",
            Self::Unfenced => "Unfenced",
        }
    }

    /// The message of a success. Both are constants of csi-addons' API.
    pub fn success(self) -> &'static str {
        match self {
            Self::Fenced => "fencing operation successful",
            Self::Unfenced => "unfencing operation successful",
        }
    }
}

/// A NetworkFence as the hub last sent it.
#[derive(Clone, Debug)]
pub struct Sent {
    /// It has a deletionTimestamp once it is withdrawn.
    pub manifest: Value,
    /// Why the work agent does not apply it.
    pub refusal: Option<Cause>,
}

/// How far a request is.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Answer {
    Done,
    /// It cannot be read.
    Unknown(Cause),
    Waiting(Cause),
    Failed(Cause),
}

fn class(fence: &Value) -> &str {
    text(&fence["spec"]["networkFenceClassName"])
}

/// RamenDR's name. A further NetworkFence of the same class has a number.
pub(super) fn name_for(cluster: &str, fence: &Value, number: usize) -> String {
    let name = match class(fence) {
        "" => format!("network-fence-{cluster}"),
        class => format!("network-fence-{class}-{cluster}"),
    };
    match number {
        1 => name,
        _ => format!("{name}.{number}"),
    }
}

/// RamenDR's name for the ManifestWork of a NetworkFence; None if that is not named as a fence of this cluster is.
pub fn work_name(cluster: &str, peer: &str, fence: &Value) -> Option<String> {
    let number = name(fence).strip_prefix(&name_for(cluster, fence, 1))?;
    if !number.is_empty() && annotation(fence, DR_CLUSTER) != cluster {
        return None;
    }
    Some(match class(fence) {
        "" => format!("{cluster}{number}-{peer}-nf-mw"),
        class => format!("{cluster}-{class}{number}-{peer}-nf-mw"),
    })
}

/// Whether a NetworkFence on a cluster is one that a hub made to fence `cluster`.
pub fn is_for(cluster: &str, fence: &Value) -> bool {
    label(fence, CREATED_BY_RAMEN) == "true" && work_name(cluster, "", fence).is_some()
}

pub(super) fn cidrs(fence: &Value) -> Vec<String> {
    items(&fence["spec"]["cidrs"])
        .map(|cidr| text(cidr).into())
        .collect()
}

/// Whether two go to the same storage in the same way. None of these fields can be changed.
pub(super) fn same_target(one: &Value, other: &Value) -> bool {
    [
        "/spec/networkFenceClassName",
        "/spec/driver",
        "/spec/secret/name",
        "/spec/secret/namespace",
        "/spec/parameters/clusterID",
    ]
    .iter()
    .all(|at| one.pointer(at).map_or("", text) == other.pointer(at).map_or("", text))
}

/// Whether it was turned back before the last request was answered, so that its success may be an old one.
pub(super) fn proves_nothing(fence: &Value) -> bool {
    annotation(fence, PREVIOUS_RESULT) == Want::of(fence).success()
}

/// Whether RamenDR has sent it. It leaves one behind, with its old success, when a fence is lifted by hand.
pub(super) fn is_inherited(fence: &Value) -> bool {
    annotation(fence, DR_CLUSTER).is_empty()
}

/// A NetworkFence with the name and the spec of `like`, and the state `want`.
pub(super) fn manifest(cluster: &str, like: &Value, want: Want) -> Value {
    let mut fence = json!({"metadata": {"name": name(like), "annotations": {DR_CLUSTER: cluster}}, "spec": like["spec"]});
    fence["spec"]["fenceState"] = json!(want.as_str());
    for key in [FENCE_REQUEST, PREVIOUS_RESULT] {
        if let Some(value) = like["metadata"]["annotations"].get(key) {
            fence["metadata"]["annotations"][key] = value.clone();
        }
    }
    fence
}

/// One NetworkFence on the peer.
pub(super) struct Request<'a> {
    pub cluster: &'a str,
    pub peer: &'a str,
    pub shown: &'a Seen<Value>,
}

impl Request<'_> {
    fn cause(&self, fence: &Value, state: impl std::fmt::Display) -> Cause {
        let object = ObjectRef::new("NetworkFence", "", name(fence)).on(self.peer);
        Cause::of(object, state)
    }

    fn unanswered(&self, fence: &Value) -> Answer {
        Answer::Waiting(self.cause(fence, "has no result from csi-addons for this request yet"))
    }

    /// What is shown, if that is what was last sent.
    pub fn current(&self, sent: &Value) -> Option<&Value> {
        self.shown.present().filter(|shown| {
            !is_deleted(shown)
                && Want::of(shown) == Want::of(sent)
                && cidrs(shown) == cidrs(sent)
                && annotation(shown, FENCE_REQUEST) == annotation(sent, FENCE_REQUEST)
        })
    }

    /// The answer to one that has not been sent, and what to send. One that a lost hub has sent is adopted as it is.
    pub fn begin(&self, new: &Value) -> (Answer, Option<Value>) {
        let send = match self.shown {
            Seen::Unknown(why) => return (Answer::Unknown(why.clone()), None),
            Seen::Absent => Some(new.clone()),
            Seen::Present(shown) if !is_for(self.cluster, shown) => {
                let state =
                    "exists, and Ramen did not create it for this cluster; rename or delete it";
                return (Answer::Failed(self.cause(new, state)), None);
            }
            Seen::Present(shown) if is_deleted(shown) => None,
            Seen::Present(shown) => {
                let mut adopted = manifest(self.cluster, shown, Want::of(shown));
                if is_inherited(shown) && Want::of(shown) == Want::Fenced {
                    adopted["metadata"]["annotations"][PREVIOUS_RESULT] =
                        json!(Want::Fenced.success());
                }
                Some(adopted)
            }
        };
        (self.unanswered(new), send)
    }

    /// The answer to one that has been sent, and what to send to bring it to `want`.
    pub fn follow(&self, sent: &Sent, want: Want) -> (Answer, Option<Value>) {
        let fence = &sent.manifest;
        if is_deleted(fence) {
            return (Answer::Waiting(self.cause(fence, "is being deleted")), None);
        }
        let turned = (Want::of(fence) != want).then(|| self.turn(fence, want));
        let message = self.current(fence).map(|shown| &shown["status"]);
        let answer = match (turned, &sent.refusal, self.shown, message) {
            (Some(Some(next)), ..) => return (self.unanswered(fence), Some(next)),
            (_, Some(refusal), ..) => Answer::Failed(refusal.clone()),
            (_, _, Seen::Unknown(why), _) => Answer::Unknown(why.clone()),
            (Some(None), ..) => Answer::Waiting(self.cause(
                fence,
                "has no result from csi-addons for the previous request yet",
            )),
            (None, _, _, Some(status)) => self.read(fence, status),
            (None, _, _, None) => Answer::Waiting(self.cause(fence, "has not been applied yet")),
        };
        (answer, None)
    }

    fn read(&self, fence: &Value, status: &Value) -> Answer {
        let message = text(&status["message"]);
        let is_old = message == annotation(fence, PREVIOUS_RESULT);
        match text(&status["result"]) {
            "Succeeded" if !is_old && message == Want::of(fence).success() => Answer::Done,
            "Failed" if is_old => Answer::Waiting(self.cause(
                fence,
                format!("still has the error of the previous request: {message}"),
            )),
            "Failed" => Answer::Failed(self.cause(fence, format!("failed: {message}"))),
            _ => self.unanswered(fence),
        }
    }

    /// The request for the other state. An unfence waits until its success cannot be mistaken. A fence never waits,
    /// since the unfence that it cancels could still be carried out; if need be, another NetworkFence proves it.
    fn turn(&self, fence: &Value, want: Want) -> Option<Value> {
        let previous = match self.current(fence) {
            Some(shown) => text(&shown["status"]["message"]),
            None if self.shown.is_absent() && annotation(fence, FENCE_REQUEST).is_empty() => "",
            None => want.success(),
        };
        if want == Want::Unfenced && previous == want.success() {
            return None;
        }
        let number: u64 = annotation(fence, FENCE_REQUEST).parse().unwrap_or(1);
        let mut next = manifest(self.cluster, fence, want);
        let annotations = &mut next["metadata"]["annotations"];
        annotations[FENCE_REQUEST] = json!(number.saturating_add(1).to_string());
        annotations[PREVIOUS_RESULT] = json!(previous);
        Some(next)
    }
}
