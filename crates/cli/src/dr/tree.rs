//! `kubectl dr tree`: cluster, workload, VM, disk. Healthy siblings become one line, and each unhealthy one has its own.

use std::collections::BTreeMap;

use farshore_common::{text, words};
use farshore_workloads::board::rows::Disk;
use farshore_workloads::board::{Health, Verdict};
use serde::Serialize;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object, age};
use crate::output::Format;

/// Up to so many healthy siblings of a kind keep their own lines.
const HEALTHY_SHOWN: usize = 3;

#[derive(clap::Args)]
pub struct Tree {
    /// Start at these instead of at the clusters
    #[arg(value_name = "NAME")]
    names: Vec<Name>,
}

#[derive(Serialize)]
struct Node {
    name: String,
    #[serde(flatten)]
    verdict: Verdict,
    children: Vec<Node>,
    /// What several of its kind are counted as.
    #[serde(skip)]
    noun: &'static str,
}

impl Tree {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let inventory = cx.read_for(&self.names).await?;
        let roots = match inventory.find_all(&self.names, |kind| !kind.is_operation())? {
            named if named.is_empty() => clusters(&inventory),
            named => named
                .iter()
                .map(|object| node(&inventory, object))
                .collect(),
        };
        let text = match draw(&roots, cx.hub.format == Format::Wide) {
            text if text.is_empty() => "No protected workload was found.".into(),
            text => text,
        };
        cx.hub.print(&roots, &text)?;
        inventory.ensure_complete()
    }
}

fn clusters(inventory: &Inventory) -> Vec<Node> {
    let mut sites = BTreeMap::<&str, (Verdict, Vec<Node>)>::new();
    for site in inventory.board.pairs.iter().flat_map(|pair| &pair.sites) {
        let (worst, _) = sites
            .entry(&site.name)
            .or_insert((site.verdict.clone(), Vec::new()));
        if site.verdict.health < worst.health {
            *worst = site.verdict.clone();
        }
    }
    let groups = Vec::from_iter(
        inventory
            .selected()
            .filter(|o| o.kind == Kind::DisasterGroup),
    );
    let is_grouped = |object: &Object| groups.iter().any(|g| g.members.contains(&object.id));
    let alone = inventory.workloads().filter(|object| !is_grouped(object));
    for object in alone.chain(groups.iter().copied()) {
        let cluster = object.active_cluster.as_deref().unwrap_or("(none)");
        let site = sites
            .entry(cluster)
            .or_insert((Health::Unknown.is("Unknown"), Vec::new()));
        site.1.push(node(inventory, object));
    }
    let site = |(name, (verdict, children))| Node {
        name: format!("cluster/{name}"),
        verdict,
        children,
        noun: "cluster",
    };
    sites.into_iter().map(site).collect()
}

fn node(inventory: &Inventory, object: &Object) -> Node {
    let vms = inventory.board.vms.iter().filter(|_| object.vm.is_some());
    let disks = vms
        .filter(|vm| vm.subject.id == object.id)
        .flat_map(|vm| &vm.disks);
    let members = inventory
        .members(object)
        .map(|member| node(inventory, member));
    Node {
        name: object.reference.clone(),
        verdict: object.verdict.clone(),
        children: members.chain(disks.map(disk)).collect(),
        noun: match object.kind {
            Kind::ProtectionRequest => "VM",
            Kind::DisasterInstance => "instance",
            Kind::Drpc => "application",
            _ => "group",
        },
    }
}

fn disk(disk: &Disk) -> Node {
    let states = [&disk.connection, &disk.standby_state].map(|s| s.as_deref().unwrap_or("Unknown"));
    let health = match states {
        ["Connected", "UpToDate"] => Health::Ok,
        _ => Health::Warning,
    };
    let mut state = format!("{}, standby {}", states[0], states[1]);
    let behind = disk.out_of_sync_bytes.filter(|bytes| *bytes > 0);
    state.extend(behind.map(|bytes| format!(", {} out of sync", words::bytes(bytes))));
    Node {
        name: format!("disk/{}", disk.name),
        verdict: health.is(state),
        children: Vec::new(),
        noun: "disk",
    }
}

impl Node {
    fn worst(&self) -> Health {
        let below = self.children.iter().map(Self::worst);
        below.fold(self.verdict.health, Health::min)
    }
}

struct Drawing {
    /// Whether healthy nodes have their own lines too.
    all: bool,
    /// A message is shown at the first node that has it. These were.
    told: Vec<String>,
    lines: Vec<String>,
}

impl Drawing {
    fn add(&mut self, node: &Node, branch: &str, indent: &str) {
        let verdict = &node.verdict;
        let mut line = format!("{branch}{}  {}", node.name, verdict.state);
        if verdict.health != Health::Ok {
            line.extend(verdict.since.iter().map(|it| format!(" ({})", age(it))));
            let has_it = |child: &Node| child.verdict.message == verdict.message;
            let is_childs = node.noun != "cluster" && node.children.iter().any(has_it);
            let own = verdict.message.as_ref();
            if let Some(message) = own.filter(|own| !is_childs && !self.told.contains(own)) {
                line += &format!(": {}", message.replace('\n', " "));
                self.told.push(message.clone());
            }
        }
        self.lines.push(text::line(&line));

        let mut children = Vec::from_iter(&node.children);
        children.sort_by_key(|child| (child.worst(), child.noun, &child.name));
        let mut rows: Vec<Result<&Node, String>> = Vec::new();
        for alike in children.chunk_by(|a, b| (a.worst(), a.noun) == (b.worst(), b.noun)) {
            let first = alike[0];
            match self.all || first.worst() != Health::Ok {
                false if first.noun == "disk" => {}
                false if alike.len() > HEALTHY_SHOWN => {
                    let count = words::count(alike.len(), first.noun);
                    rows.push(Err(format!("{count}  {}", first.verdict.state)));
                }
                _ => rows.extend(alike.iter().copied().map(Ok)),
            }
        }
        for (at, row) in rows.iter().enumerate() {
            let (branch, below) = if at + 1 == rows.len() {
                ("└─", "  ")
            } else {
                ("├─", "│ ")
            };
            let branch = format!("{indent}{branch}");
            match row {
                Ok(child) => self.add(child, &branch, &format!("{indent}{below}")),
                Err(summary) => self.lines.push(branch + summary),
            }
        }
    }
}

fn draw(roots: &[Node], all: bool) -> String {
    let (told, lines) = (Vec::new(), Vec::new());
    let mut drawing = Drawing { all, told, lines };
    for root in roots {
        drawing.add(root, "", "");
    }
    drawing.lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn healthy_siblings_are_one_line_and_an_unhealthy_one_has_its_reason() {
        let mut paused = instance("wiki");
        paused["status"]["fsmState"] = "Paused".into();
        paused["status"]["message"] = "Syncs are paused.".into();
        let mut all = vec![
            config(),
            paused,
            instance("shop"),
            disaster_group("store", &["shop", "wiki"]),
        ];
        all.extend((0..1000).map(|n| instance(&format!("app-{n}"))));
        let roots = clusters(&inventory(&all));
        assert_eq!(
            draw(&roots, false),
            "cluster/east  Reachable
├─dg/store  Paused
│ ├─di/wiki  Paused: Syncs are paused.
│ └─di/shop  Protected
└─1000 instances  Protected
cluster/west  Reachable"
        );
        assert_eq!(draw(&roots, true).lines().count(), 1005);
    }

    #[test]
    fn a_thousand_healthy_vms_are_one_line_and_each_other_has_its_reason_age_and_disks() {
        let mut all = group("shop", 1002);
        degrade(&mut all[3], 4096);
        degrade(&mut all[4], 0);
        let age = age(&serde_json::from_value(all[3]["status"]["lastInSyncTime"].clone()).unwrap());
        let text = draw(&clusters(&inventory(&all)), false);
        assert_eq!(
            text.replace(&age, "AGE"),
            "cluster/east  Reachable
└─pg/shop  Degraded (AGE)
  ├─vm/shop/vm-0  Degraded (AGE): Disk data of vm-0 is disconnected.
  │ └─disk/data  Connecting, standby Outdated, 4 KiB out of sync
  ├─vm/shop/vm-1  Degraded (AGE): Disk data of vm-1 is disconnected.
  │ └─disk/data  Connecting, standby Outdated
  └─1000 VMs  Protected
cluster/west  Reachable"
        );
    }
}
