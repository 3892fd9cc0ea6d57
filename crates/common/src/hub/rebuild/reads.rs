//! What the plan of a rebuild reads.

use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::kind::{CLUSTER_ROLE_BINDING, Kind};
use crate::text::is_name;
use crate::{Cause, ObjectRef, Seen, object};

/// A cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The cluster that becomes the hub.
    Hub,
    /// The site at this index of [`super::Situation::sites`].
    Site(usize),
}

/// An object, or without a name the objects of a kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// Its cluster.
    pub place: Place,
    /// Its kind.
    pub kind: Kind,
    /// Empty for the whole cluster.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl Place {
    /// An object on this cluster.
    pub fn object(self, kind: Kind, namespace: &str, name: &str) -> Address {
        Address {
            place: self,
            kind,
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// The objects of a kind on this cluster.
    pub fn all(self, kind: Kind, namespace: &str) -> Address {
        self.object(kind, namespace, "")
    }
}

impl crate::hub::Record {
    /// Where the hub has it.
    pub fn address() -> Address {
        use crate::hub::{NAMESPACE, RECORD, RECORD_KIND};
        Place::Hub.object(RECORD_KIND, NAMESPACE, RECORD)
    }
}

impl Address {
    /// Where a manifest of this kind belongs on the hub.
    pub fn of(kind: Kind, manifest: &Value) -> Self {
        Place::Hub.object(kind, object::namespace(manifest), object::name(manifest))
    }

    /// The objects beside it.
    #[must_use]
    pub fn collection(&self) -> Self {
        self.place.all(self.kind, &self.namespace)
    }

    /// Its API path. None if a name is invalid: names come from copies, and must not lead to another resource.
    pub fn path(&self) -> Option<String> {
        self.kind.path(&self.namespace, &self.name)
    }

    /// How messages name it.
    pub fn reference(&self) -> ObjectRef {
        ObjectRef::new(self.kind.kind, &self.namespace, &self.name)
    }
}

/// A read. What is not found or not served is absent, and what a site forbids is unknown. Any other error ends the command.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// The object.
    Get(Address),
    /// An array of the objects, with this query of the URL.
    List(Address, String),
    /// Whether this verb is allowed: to this user, or else to the caller.
    May(Option<String>, &'static str, Address),
}

/// The answers.
pub type Facts = crate::facts::Facts<Query>;

impl Facts {
    /// One object.
    pub fn get<T: DeserializeOwned>(&self, address: &Address) -> Seen<T> {
        match is_name(&address.name) {
            true => self.ask(Query::Get(address.clone())),
            false => Seen::Absent,
        }
    }

    /// The objects that a label selector selects; "" selects all. A kind that is not served has none.
    pub fn list<T: DeserializeOwned>(&self, all: &Address, labels: &str) -> Result<Vec<T>, Cause> {
        let query = match labels {
            "" => String::new(),
            _ => format!("labelSelector={}", labels.replace('=', "%3D")),
        };
        self.select(all, query)
    }

    /// The objects of one name, in all namespaces.
    pub fn named<T: DeserializeOwned>(&self, object: &Address) -> Result<Vec<T>, Cause> {
        let query = format!("fieldSelector=metadata.name%3D{}", object.name);
        self.select(&object.place.all(object.kind, ""), query)
    }

    fn select<T: DeserializeOwned>(&self, all: &Address, query: String) -> Result<Vec<T>, Cause> {
        let objects = self.ask::<Vec<T>>(Query::List(all.clone(), query));
        Ok(objects.known()?.unwrap_or_default())
    }

    /// Whether the hub serves a kind.
    pub fn serves(&self, kind: Kind) -> bool {
        let one = Query::List(Place::Hub.all(kind, ""), "limit=1".into());
        self.ask::<Value>(one).present().is_some()
    }

    /// Whether a user, or else the caller, may do this.
    pub fn may(&self, user: Option<String>, verb: &'static str, address: &Address) -> bool {
        self.ask(Query::May(user, verb, address.clone())) == Seen::Present(true)
    }

    /// The namespaces in which an administrator has given a ServiceAccount of this name a role on the whole cluster.
    /// Only an administrator can, so they show where something is really installed.
    pub fn homes(&self, place: Place, account: &str) -> Result<Vec<String>, Cause> {
        let all: Vec<ClusterRoleBinding> = self.list(&place.all(CLUSTER_ROLE_BINDING, ""), "")?;
        let subjects = all.into_iter().flat_map(|it| it.subjects).flatten();
        let own = subjects.filter(|it| it.kind == "ServiceAccount" && it.name == account);
        let mut homes = Vec::from_iter(own.filter_map(|it| it.namespace));
        homes.sort();
        homes.dedup();
        Ok(homes)
    }
}
