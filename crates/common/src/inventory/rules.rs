//! The table of kinds. `kinds.yaml` is built in, and a ConfigMap adds to it.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::text::fits;
use crate::{Cause, ObjectRef, Problem};

/// The largest table that a user may add, in bytes.
const MOST_BYTES: usize = 256 << 10;

/// What the objects of a kind are to a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Class {
    /// A controller recreates them from other objects. They are not compared.
    Derived,
    /// They belong to their site. They are not compared.
    Local,
    /// They run pods or a VM.
    Workload,
    /// They hold data, which each engine replicates in its own way.
    Volume,
    /// They claim a host name, and lead to a Service.
    Route,
    /// They restrict the traffic of the pods that they select, or of all in the namespace.
    Policy,
    /// They change the replicas of a workload.
    Scaler,
    /// They install other objects.
    Deployer,
    /// They apply to every workload of their namespace, unless they refer to one.
    Namespace,
    /// They matter only to a workload that refers to them, or that they refer to.
    Object,
    /// The table lacks the kind. It counts as [`Self::Namespace`], so that forgetting it is safe.
    #[default]
    #[serde(skip)]
    Unknown,
}

impl Class {
    /// Whether objects of the class are listed and compared.
    pub fn is_compared(self) -> bool {
        !matches!(self, Self::Derived | Self::Local)
    }
}

/// A field that keeps an object's controller from acting on a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeldField {
    /// A JSON pointer below `/spec`, or to a label or annotation.
    pub path: String,
    /// Its value on a standby, as text. `true` and numbers keep their type, except in a label or annotation.
    pub value: String,
}

/// What is known of a kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    pub class: Class,
    /// Patterns for the names of the objects that each cluster generates.
    pub generated: Vec<String>,
    /// Whether each site may have its own content, so that only existence is compared.
    pub per_site: bool,
    /// JSON pointers to what a cluster assigns. `*` stands for each item of a list.
    pub assigned: Vec<String>,
    /// JSON pointers to the name of the Secret that its controller writes. The first that is set counts.
    pub secret: Vec<String>,
    /// The fields that are set on a standby, and restored in a failover.
    pub hold: Vec<HeldField>,
    /// The annotation that, set to `true` on an object without an owner, lets this kind's controller adopt it.
    pub adopt: Option<String>,
}

/// One entry of a table. What it leaves out stays as earlier entries have it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Row {
    resources: Vec<String>,
    class: Option<Class>,
    generated: Option<Vec<String>>,
    per_site: Option<bool>,
    assigned: Option<Vec<String>>,
    secret: Option<Vec<String>>,
    hold: Option<Vec<HeldField>>,
    adopt: Option<String>,
}

/// The rules for all kinds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// By `plural.group`, or by `*.group` for a group and those below it.
    by_resource: BTreeMap<String, Rule>,
    /// Why the user's table is not in effect.
    pub fault: Option<Problem>,
}

impl Rules {
    /// The ConfigMap with the user's table, in the namespace of the process that compares.
    pub const CONFIG_MAP: &str = "farshore-kinds";
    /// Its key.
    pub const KEY: &str = "kinds.yaml";

    /// The table without a user's entries.
    pub fn built_in() -> Arc<Self> {
        static TABLE: LazyLock<Arc<Rules>> = LazyLock::new(|| {
            let table = Rules::default().extended(include_str!("kinds.yaml"));
            Arc::new(table.expect("a test parses the built-in table"))
        });
        TABLE.clone()
    }

    /// These rules and a further table, or what is wrong with that.
    pub fn extended(&self, table: &str) -> Result<Self, String> {
        if table.len() > MOST_BYTES {
            return Err(format!("it is larger than {} KiB", MOST_BYTES >> 10));
        }
        let documents: Vec<Option<Vec<Row>>> =
            serde_saphyr::from_multiple(table.trim_start_matches('\u{feff}')).map_err(|why| {
                why.to_string()
                    .lines()
                    .next()
                    .unwrap_or_default()
                    .to_owned()
            })?;
        let mut rules = self.clone();
        for (index, row) in documents.iter().flatten().flatten().enumerate() {
            row.validate().map_err(|why| format!("[{index}].{why}"))?;
            for resource in &row.resources {
                let mut rule = rules.get(resource).clone();
                row.apply_to(&mut rule);
                rules.by_resource.insert(resource.clone(), rule);
            }
        }
        Ok(rules)
    }

    /// These rules, with the reason why the table in this namespace is not among them.
    #[must_use]
    pub fn with_fault(&self, namespace: &str, why: &str) -> Self {
        let table = ObjectRef::new("ConfigMap", namespace, Self::CONFIG_MAP);
        let cause = Cause::of(table, format_args!("cannot be used ({why})"));
        Self {
            by_resource: self.by_resource.clone(),
            fault: Some(Problem::new("Your table of kinds is not in effect", cause)),
        }
    }

    /// The rule for a resource such as `services` or `ingresses.networking.k8s.io`.
    pub fn get(&self, resource: &str) -> &Rule {
        static UNKNOWN: LazyLock<Rule> = LazyLock::new(Rule::default);
        let mut groups = resource.match_indices('.').map(|(at, _)| &resource[at..]);
        (self.by_resource.get(resource))
            .or_else(|| groups.find_map(|group| self.by_resource.get(&format!("*{group}"))))
            .unwrap_or(&UNKNOWN)
    }

    /// Each resource that an entry names without a wildcard.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Rule)> {
        let named = self.by_resource.iter().filter(|it| !it.0.starts_with('*'));
        named.map(|(resource, rule)| (resource.as_str(), rule))
    }
}

impl Rule {
    /// Whether each cluster generates an object of this name.
    pub fn is_generated(&self, name: &str) -> bool {
        self.generated.iter().any(|pattern| fits(pattern, name))
    }
}

impl Row {
    fn validate(&self) -> Result<(), String> {
        if self.resources.is_empty() {
            return Err("resources is empty".into());
        }
        for (index, resource) in self.resources.iter().enumerate() {
            let group = resource.strip_prefix("*.");
            if !crate::text::is_name(group.unwrap_or(resource)) {
                return Err(format!(
                    "resources[{index}] must be plural.group or *.group, in lower case"
                ));
            }
            if group.is_some() && self.hold.is_some() {
                return Err(format!("resources[{index}] must name one kind, for hold"));
            }
        }
        for (field, pointers) in [("assigned", &self.assigned), ("secret", &self.secret)] {
            let invalid = pointers
                .iter()
                .flatten()
                .position(|it| !it.starts_with('/'));
            if let Some(index) = invalid {
                return Err(format!("{field}[{index}] must be a JSON pointer"));
            }
        }
        let is_key = |key: &String| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
            !key.is_empty() && key.chars().all(is_allowed)
        };
        if !self.adopt.iter().all(is_key) {
            return Err("adopt must be the key of an annotation".into());
        }
        for (index, field) in self.hold.iter().flatten().enumerate() {
            let places = ["/spec/", "/metadata/annotations/", "/metadata/labels/"];
            let rest = places.iter().find_map(|at| field.path.strip_prefix(at));
            if rest.is_none_or(str::is_empty) {
                return Err(format!(
                    "hold[{index}].path must begin with {}",
                    places.join(" or ")
                ));
            }
        }
        Ok(())
    }

    fn apply_to(&self, rule: &mut Rule) {
        fn set<T: Clone>(field: &mut T, given: Option<&T>) {
            if let Some(value) = given {
                field.clone_from(value);
            }
        }
        set(&mut rule.class, self.class.as_ref());
        set(&mut rule.generated, self.generated.as_ref());
        set(&mut rule.per_site, self.per_site.as_ref());
        set(&mut rule.assigned, self.assigned.as_ref());
        set(&mut rule.secret, self.secret.as_ref());
        set(&mut rule.hold, self.hold.as_ref());
        rule.adopt = self.adopt.clone().or(rule.adopt.take());
    }
}
