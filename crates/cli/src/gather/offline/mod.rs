//! A bundle in place of its clusters, at the time when it was gathered. The commands that only read run on it unchanged.

mod files;
mod server;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::object::{items, name, namespace, text};
use farshore_common::words;
use farshore_runtime::frame::kubeconfig;
use farshore_runtime::{Clock, ConnectError, Connector};
use farshore_site_recovery_api::{DRBDResource, ProtectionZone};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Client, Resource};
use serde_json::{Value, json};

use self::server::Server;
use super::engines::kinds;
use crate::cluster::host::Machine;
use crate::exit::Exit;
use crate::install::component::Component;
use crate::{output, rest};

const HUB_FOLDER: &str = "manager";
/// No request leaves the process; the addresses only tell the clusters apart.
const HUB_URL: &str = "https://bundle.invalid";
/// In parentheses, since a site may be called `hub`.
const HUB_CONTEXT: &str = "(hub)";
const EVENTS: &str = "/api/v1/events";

type Files = BTreeMap<String, String>;

/// Runs a command on the bundle in this folder or archive.
pub async fn run(
    path: &Path,
    command: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let unusable = |why: String| {
        let path = path.display();
        Exit::Usage.because(format!("cannot read the bundle {path}: {why}"))
    };
    let files = files::read(path, is_wanted).map_err(|error| unusable(error.to_string()))?;
    let gathered = time_of(&files).map_err(|why| unusable(why.into()))?;
    let hub = hub(&files);
    output::note(&format!(
        "This is the state of {}, and ages count from then. Printed commands are for the real clusters.",
        words::moment(gathered)
    ));
    machine(hub, &files, gathered)?.run(command).await
}

fn is_wanted(path: &str) -> bool {
    let is_cluster = path.starts_with("manager/") || path.starts_with("workload/");
    let parts = [
        "/crs/",
        "/leases/",
        "/events.yaml",
        "/nodes.yaml",
        "/identity.yaml",
    ];
    ["timestamp", "errors.txt", "manager/cluster-version.yaml"].contains(&path)
        || (is_cluster && parts.iter().any(|part| path.contains(part)))
}

/// When the collection began. At its end, a Lease that was read early would look expired.
fn time_of(files: &Files) -> Result<Timestamp, &'static str> {
    let begun = files.get("timestamp").and_then(|text| text.lines().next());
    let begun = begun.and_then(|line| line.parse().ok()).ok_or(
        "it has no valid file `timestamp`. Name the folder that holds summary.md, or the archive of --archive",
    )?;
    match files.contains_key("manager/cluster-version.yaml") {
        true => Ok(begun),
        false => Err("the hub could not be read when it was gathered. See its summary.md"),
    }
}

/// The objects in a cluster's folder. `lists` are the paths of those that `gather` collects there.
fn server(files: &Files, folder: &str, lists: Vec<String>) -> Server {
    let (mut server, inside) = (Server::default(), format!("{folder}/"));
    let is_own = |line: &&str| line.contains(&inside) || line.starts_with(&format!("{folder}:"));
    let errors = files
        .get("errors.txt")
        .into_iter()
        .flat_map(|it| it.lines());
    let mut errors = Vec::from_iter(errors.filter(is_own).map(String::from));
    for (path, yaml) in files.iter().filter(|(path, _)| path.starts_with(&inside)) {
        match serde_saphyr::from_str::<Value>(yaml) {
            Ok(object) => server.add(&object),
            Err(_) => errors.push(format!("{path}: it cannot be parsed")),
        }
    }
    for list in &lists {
        let plural = list.rsplit('/').next().unwrap_or_default();
        // An error names a URL or a file. One that names neither is about the whole cluster.
        let is_about = |line: &&String| {
            let mut parts = line.split(['/', ':', '.', '?']).skip(1);
            parts.any(|part| part == plural) || !line.contains('/')
        };
        let gap = errors.iter().find(is_about);
        server
            .gaps
            .extend(gap.map(|line| (plural.into(), line.clone())));
    }
    server.collected = lists.into_iter().collect();
    server
}

fn hub(files: &Files) -> Server {
    let ours = Component::ALL.map(|component| kinds(&component.package()));
    let ours = ours.into_iter().flatten().map(|(_, url)| url);
    let others = [Lease::url_path(&(), None), EVENTS.into()];
    server(files, HUB_FOLDER, ours.chain(others).collect())
}

/// A cluster of a zone. Its events were collected in the namespaces of the zone's VMs.
fn site(files: &Files, hub: &Server, zone: &Value, cluster: &str) -> Server {
    let folder = format!("workload/{}/{cluster}", name(zone));
    if !files.contains_key(&format!("{folder}/nodes.yaml")) {
        let errors = files.get("errors.txt").map_or("", String::as_str);
        let prefix = format!("{folder}: ");
        let why = errors.lines().find_map(|line| line.strip_prefix(&prefix));
        // The rest is advice for `gather`.
        return Server::unread(why.and_then(|why| why.split(". ").next()));
    }
    let vms = hub.all("ProtectionRequest");
    let events = vms.filter(|vm| namespace(vm) == namespace(zone)).map(|vm| {
        let home = text(&vm["spec"]["vmNamespace"]);
        format!("{}/{home}/events", rest::NAMESPACES)
    });
    let others = [DRBDResource::url_path(&(), None), "/api/v1/nodes".into()];
    server(files, &folder, events.chain(others).collect())
}

/// A context for the hub and for each site. A bundle has no Secrets, so each zone gets some that lead to its sites.
fn machine(mut hub: Server, files: &Files, gathered: Timestamp) -> anyhow::Result<Machine> {
    let mut clients = BTreeMap::<String, Client>::new();
    let mut contexts = BTreeMap::from([(HUB_CONTEXT.to_owned(), HUB_URL.to_owned())]);
    let mut secrets = BTreeMap::<(String, String), Value>::new();
    let mut serve = |cluster: &str, server: Server| {
        let url = format!("https://{}.bundle.invalid", clients.len());
        clients.insert(url.clone(), server.into_client());
        contexts.entry(cluster.into()).or_insert(url.clone());
        url
    };
    for zone in hub.all(&ProtectionZone::kind(&())) {
        for cluster in items(&zone["spec"]["clusters"]) {
            let (own, reference) = (text(&cluster["name"]), &cluster["kubeconfigSecretRef"]);
            let url = serve(own, site(files, &hub, zone, own));
            let file = kubeconfig(&json!({ "server": url }), &json!({ "token": "none" }));
            let key = (namespace(zone).into(), text(&reference["name"]).into());
            secrets.entry(key).or_default()[text(&reference["key"])] =
                BASE64_STANDARD.encode(file).into();
        }
    }
    for cluster in hub.all("Cluster").chain(hub.all("DRCluster")) {
        serve(name(cluster), Server::default());
    }
    for ((namespace, name), data) in secrets {
        let metadata = json!({ "namespace": namespace, "name": name });
        hub.add(
            &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data }),
        );
    }
    clients.insert(HUB_URL.into(), hub.into_client());

    let each = |entry: fn(&String, &String) -> Value| {
        Value::from_iter(contexts.iter().map(|(name, url)| entry(name, url)))
    };
    let file = json!({
        "current-context": HUB_CONTEXT,
        "contexts": each(|name, _| json!({ "name": name, "context": { "cluster": name, "user": "none" } })),
        "clusters": each(|name, url| json!({ "name": name, "cluster": { "server": url } })),
        "users": [{ "name": "none", "user": { "token": "none" } }],
    });
    let client = move |url: &str| clients.get(url.trim_end_matches('/')).cloned();
    let of_stored = client.clone();
    Ok(Machine {
        kubeconfig: serde_json::from_value(file)?,
        connect: Box::new(move |config| {
            client(&config.cluster_url.to_string())
                .ok_or_else(|| ConnectError::Invalid("the bundle has no such cluster".into()))
        }),
        connector: Connector::in_process(Arc::new(move |url, _| of_stored(url))),
        clock: Clock::virtual_from(gathered),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bundle(all: &[(&str, &str)]) -> Files {
        let all = all.iter();
        all.map(|(path, text)| (path.to_string(), text.to_string()))
            .collect()
    }

    #[test]
    fn a_kind_that_was_refused_cut_or_damaged_is_a_gap_and_so_is_all_after_a_timeout() {
        let gaps = |path, text| Vec::from_iter(hub(&bundle(&[(path, text)])).gaps.into_keys());
        let refused = "manager: /apis/testudo.softcdata.com/v1/disasterinstances: forbidden\n\
            workload/metro/east: /api/v1/namespaces/shop/events: forbidden";
        assert_eq!(gaps("errors.txt", refused), ["disasterinstances"]);
        let cut = "manager/zones/dr-metro/events.yaml: left out because of the size limit";
        assert_eq!(gaps("errors.txt", cut), ["events"]);
        assert_eq!(
            gaps("manager/ramen/crs/drpolicies/a.yaml", "a: ["),
            ["drpolicies"]
        );
        let late = gaps(
            "errors.txt",
            "manager: timed out before everything was read",
        );
        assert!(late.contains(&"protectiongroups".into()), "{late:?}");
    }

    #[test]
    fn a_bundle_needs_its_time_and_its_hub() {
        let time = ("timestamp", "2026-01-01T00:00:00Z\n2026-01-01T00:09:00Z\n");
        let hub = ("manager/cluster-version.yaml", "");
        assert_eq!(
            time_of(&bundle(&[time, hub])).unwrap().as_second() % 3600,
            0
        );
        assert!(time_of(&bundle(&[hub])).unwrap_err().contains("timestamp"));
        assert!(time_of(&bundle(&[time])).unwrap_err().contains("the hub"));
    }
}
