//! What a CustomResourceDefinition does on a server: its names are taken, its kind is served, its conditions follow.

use std::collections::VecDeque;
use std::sync::PoisonError;

use serde_json::{Value, json};

use super::write::{Managed, Writer, at_once};
use crate::builtin::crd::{
    GROUP, PLURAL, TABLE, is_established, is_true, names, resource, storage_version, text,
};
use crate::meta;
use crate::registry::ResourceInfo;
use crate::request::Endpoint;
use crate::state::Server;
use crate::store::Key;

/// Notes that the objects of a CRD are being deleted.
pub(crate) fn emptied(server: &Server, name: &str) {
    let now = meta::rfc3339(server.now());
    status(server, name, &mut |crd| {
        let (reason, message) = (
            "InstanceDeletionInProgress",
            "CustomResource deletion is in progress",
        );
        meta::set_condition(crd, "Terminating", true, reason, message, &now);
    });
}

/// Brings status and registry in line with the stored CRD of that name, or with its absence, and those of the others of
/// its group where that frees or takes a name.
pub(crate) fn changed(server: &Server, name: &str) {
    let _order = server
        .crd_order
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let mut waiting = VecDeque::from([name.to_owned()]);
    while let Some(name) = waiting.pop_front() {
        if !examine(server, &name) {
            continue;
        }
        let group = name.split_once('.').map_or("", |(_, group)| group);
        for other in names::of_group(server, group) {
            // Who has all its names keeps them.
            let lacks = !is_true(&other.value, "NamesAccepted");
            let other = meta::name(&other.value);
            if lacks && other != name && !waiting.iter().any(|w| w == other) {
                waiting.push_back(other.to_owned());
            }
        }
    }
}

/// Brings status and registry in line with one CRD. Whether the names it has are others than before.
///
/// The conditions come as two status updates after the write that caused them, so that clients have to wait for them as
/// they must elsewhere; the resource is served before `Established` can be seen.
fn examine(server: &Server, name: &str) -> bool {
    let key = Key::new("", name);
    let Some(stored) = server.store.get(TABLE, &key) else {
        if let Some((plural, group)) = name.split_once('.') {
            server.change_registry(|r| r.remove(group, plural));
        }
        server.store.close_watches(name);
        return true;
    };
    if meta::is_deleting(&stored.value) {
        return false;
    }
    let now = meta::rfc3339(server.now());
    let (names, conflict) = names::accepted(server, &stored.value);
    let established = is_established(&stored.value);
    status(server, name, &mut |crd| {
        let (accepted, reason, message) = match &conflict {
            None => (true, "NoConflicts", "no conflicts found"),
            Some((reason, message)) => (false, *reason, message.as_str()),
        };
        meta::set_condition(crd, "NamesAccepted", accepted, reason, message, &now);
        meta::set_field(crd, "status.acceptedNames", names.clone());
        if !accepted && !established {
            let why = "not all names are accepted";
            meta::set_condition(crd, "Established", false, "NotAccepted", why, &now);
        }
        if meta::field(crd, "status.storedVersions").is_none() {
            let storage = storage_version(crd).to_owned();
            meta::set_field(crd, "status.storedVersions", json!([storage]));
        }
    });
    let Some(named) = server.store.get(TABLE, &key) else {
        return false;
    };
    let has = |crd: &Value| {
        let names = meta::field(crd, "status.acceptedNames").cloned();
        (names, is_true(crd, "NamesAccepted"))
    };
    let others = has(&stored.value) != has(&named.value);
    if conflict.is_some() && !established {
        return others;
    }
    let (group, plural) = (
        text(&named.value, "spec.group"),
        text(&named.value, "spec.names.plural"),
    );
    let before = server.registry().get(group, plural).cloned();
    match resource(&named.value) {
        Ok(info) => {
            if before.as_ref().is_none_or(|b| !same(b, &info)) {
                server.change_registry(|r| r.insert(info));
                if before.is_some() {
                    // Open watches speak the old schema; they end, and clients list again.
                    server.store.close_watches(name);
                }
            }
        }
        Err(problems) => tracing::error!(
            crd = name,
            ?problems,
            "a stored CustomResourceDefinition does not parse"
        ),
    }
    status(server, name, &mut |crd| {
        meta::set_condition(
            crd,
            "Established",
            true,
            "InitialNamesAccepted",
            "the initial names have been accepted",
            &now,
        );
    });
    others
}

/// Whether two registry entries are made from the same spec and have the same names.
fn same(a: &ResourceInfo, b: &ResourceInfo) -> bool {
    let names = |r: &ResourceInfo| {
        (
            r.kind.clone(),
            r.list_kind.clone(),
            r.singular.clone(),
            r.short_names.clone(),
            r.categories.clone(),
        )
    };
    a.origin == b.origin && names(a) == names(b)
}

/// A status update of a CRD by the server itself.
fn status(server: &Server, name: &str, change: &mut (dyn FnMut(&mut Value) + Send)) {
    let crds = server.builtin(GROUP, PLURAL);
    let mut writer: Writer = server.writer(&crds);
    writer.manager = "kube-apiserver";
    let key = Key::new("", name);
    let mut next = |old: &Value| {
        let mut new = old.clone();
        change(&mut new);
        Ok(new)
    };
    let done = at_once(writer.update(&key, Endpoint::Status, Managed::Track, &mut next));
    if let Err(error) = done {
        tracing::debug!(crd = name, status = %error.status(), "status of a CustomResourceDefinition not written");
    }
}
