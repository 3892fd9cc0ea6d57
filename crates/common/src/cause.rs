//! Why something failed or waits, as data. Code decides by [`CauseKind`] and the object, never by the text.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::text::shell;

/// An object that a cause is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectRef {
    /// Its kind.
    pub kind: String,
    /// Empty for a cluster-scoped object.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// None is the cluster on which the message is read.
    pub cluster: Option<String>,
}

impl ObjectRef {
    /// An object on the cluster on which the message is read.
    pub fn new(kind: &str, namespace: &str, name: &str) -> Self {
        Self {
            kind: kind.into(),
            namespace: namespace.into(),
            name: name.into(),
            cluster: None,
        }
    }

    /// The same object on another cluster.
    #[must_use]
    pub fn on(self, cluster: &str) -> Self {
        Self {
            cluster: Some(cluster.into()),
            ..self
        }
    }

    /// The kubectl command that describes it. For a Secret that prints no values.
    pub fn describe_command(&self) -> String {
        let mut command = String::from("kubectl");
        if let Some(cluster) = &self.cluster {
            command += &format!(" --context {}", shell(cluster));
        }
        if !self.namespace.is_empty() {
            command += &format!(" -n {}", shell(&self.namespace));
        }
        format!(
            "{command} describe {} {}",
            self.kind.to_lowercase(),
            shell(&self.name)
        )
    }
}

/// `Backup velero/b (cluster east)`.
impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.namespace.as_str() {
            "" => write!(f, "{} {}", self.kind, self.name)?,
            namespace => write!(f, "{} {namespace}/{}", self.kind, self.name)?,
        }
        self.cluster
            .iter()
            .try_for_each(|cluster| write!(f, " (cluster {cluster})"))
    }
}

/// The class of a cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CauseKind {
    /// The connection was refused or timed out, or the server is unavailable.
    Unreachable,
    /// One side of the TLS handshake rejected the other's certificate. The server is up.
    InvalidCertificate,
    /// The server rejects the credential (401).
    Unauthorized,
    /// The credential lacks a permission (403).
    Forbidden,
    /// Another writer was first (409).
    Conflict,
    /// No request was sent, because the kubeconfig in the object, a Secret, is missing or unusable.
    Kubeconfig,
    /// Anything else, such as the state of the object.
    #[default]
    Other,
}

/// Why something failed, waits or could not be read. It is serialized as its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Cause {
    /// Its class.
    pub kind: CauseKind,
    /// The object at fault, if there is one.
    pub object: Option<Box<ObjectRef>>,
    /// Whether the API server refused the object that was sent (400 or 422), so that sending it again cannot help.
    pub is_invalid: bool,
    text: String,
}

impl Cause {
    /// A cause without an object. `text` is a clause: `timed out after 10 s`.
    pub fn new(kind: CauseKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            object: None,
            is_invalid: false,
            text: text.into(),
        }
    }

    /// The state of an object. `state` follows its name: `is NotReady`.
    pub fn of(object: ObjectRef, state: impl fmt::Display) -> Self {
        Self::from(format!("{object} {state}")).about(object)
    }

    /// Sets the object at fault. The text stays as it is.
    #[must_use]
    pub fn about(self, object: ObjectRef) -> Self {
        Self {
            object: Some(Box::new(object)),
            ..self
        }
    }

    /// Puts what was being done in front: `reading ProtectionGroup dr-m/shop`.
    #[must_use]
    pub fn during(self, doing: impl fmt::Display) -> Self {
        Self {
            text: format!("{doing}: {}", self.text),
            ..self
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<String> for Cause {
    fn from(text: String) -> Self {
        Self::new(CauseKind::Other, text)
    }
}

impl From<&str> for Cause {
    fn from(text: &str) -> Self {
        Self::new(CauseKind::Other, text)
    }
}

impl From<&Cause> for Cause {
    fn from(cause: &Cause) -> Self {
        cause.clone()
    }
}

impl From<Cause> for String {
    fn from(cause: Cause) -> Self {
        cause.text
    }
}
