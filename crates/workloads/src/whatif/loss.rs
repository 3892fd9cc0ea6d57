//! The words of `--lose`, checked against the places that the hub knows.

use std::collections::BTreeSet;

use farshore_common::spelling;
use farshore_common::text::is_name;
use serde::Serialize;

/// One loss as it was typed.
#[derive(Debug, PartialEq)]
pub enum Loss {
    Site(String),
    Node(Option<String>, String),
    Link,
    Hub,
    Store(String),
}

/// Reads `site east hub` and `site=east hub` alike.
pub fn parse(words: &[String]) -> Result<Vec<Loss>, String> {
    let mut words = words.iter().flat_map(|word| word.splitn(2, '='));
    let mut losses = Vec::new();
    while let Some(kind) = words.next() {
        let mut name = || {
            let name = words.next().filter(|name| !name.is_empty());
            name.ok_or_else(|| format!("--lose {kind} needs a name"))
        };
        losses.push(match kind {
            "link" => Loss::Link,
            "hub" => Loss::Hub,
            "site" => Loss::Site(name()?.into()),
            "store" => Loss::Store(name()?.into()),
            "node" => {
                let name = name()?;
                match name.split_once('/') {
                    Some((site, node)) => Loss::Node(Some(site.into()), node.into()),
                    None => Loss::Node(None, name.into()),
                }
            }
            _ => {
                return Err(format!(
                    "cannot lose {kind:?}. Choose from: site NAME, node SITE/NAME, link, hub, store NAME"
                ));
            }
        });
    }
    Ok(losses)
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Node {
    pub site: String,
    pub name: String,
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.site, self.name)
    }
}

/// What can be lost, by the hub's objects.
#[derive(Default)]
pub struct Places {
    pub sites: BTreeSet<String>,
    pub stores: BTreeSet<String>,
    /// The nodes that hold disks of protected VMs.
    pub nodes: BTreeSet<Node>,
    /// The sites of Testudo and Ramen, where any name may be a node.
    pub sites_with_pods: BTreeSet<String>,
    /// The sites that are the hub's own cluster.
    pub hub_sites: BTreeSet<String>,
    /// The sites of which the hub's identity would tell that, if it could be compared.
    pub unidentified: BTreeSet<String>,
    /// An engine could not be read, so a name that is missing here may still exist.
    pub is_partial: bool,
}

impl Places {
    /// Adds a site. `uid` and `hub_uid` are those of the namespace `kube-system`.
    pub fn add_site(&mut self, name: &str, uid: Option<&str>, hub_uid: Option<&str>) {
        self.sites.insert(name.into());
        match uid.filter(|uid| !uid.is_empty()).zip(hub_uid) {
            Some((uid, hub)) if uid == hub => self.hub_sites.insert(name.into()),
            Some(_) => false,
            None => self.unidentified.insert(name.into()),
        };
    }

    fn check(&self, kind: &str, name: &str, known: &BTreeSet<String>) -> Result<String, String> {
        if known.contains(name) || self.is_partial {
            return Ok(name.into());
        }
        let (hint, known) = (spelling::hint(name, known), all(known));
        Err(format!(
            "the hub has no {kind} {name}{hint} (available: {known})"
        ))
    }

    fn node(&self, site: Option<&str>, name: &str) -> Result<Node, String> {
        if let Some(site) = site {
            self.check("site", site, &self.sites)?;
        }
        let is_meant = |node: &&Node| node.name == name && site.is_none_or(|s| s == node.site);
        let is_open = |site| self.is_partial || self.sites_with_pods.contains(site);
        match (
            &Vec::from_iter(self.nodes.iter().filter(is_meant))[..],
            site,
        ) {
            ([one], _) => Ok((*one).clone()),
            ([], Some(site)) if is_open(site) && is_name(name) => Ok(Node {
                site: site.into(),
                name: name.into(),
            }),
            ([], _) => Err(format!(
                "the hub knows no node {name}{} with disks of a protected VM (available: {}). It does not know the nodes of Testudo's and Ramen's pods: write those as SITE/NAME",
                spelling::hint(name, self.nodes.iter().map(Node::to_string)),
                all(&self.nodes)
            )),
            (several, _) => Err(format!(
                "node {name} is ambiguous; choose one of {}",
                all(several)
            )),
        }
    }
}

/// Every name: the reader has to choose from them.
fn all(names: impl IntoIterator<Item = impl ToString>) -> String {
    let names = Vec::from_iter(names.into_iter().map(|name| name.to_string()));
    match names.is_empty() {
        true => "none".into(),
        false => names.join(", "),
    }
}

/// Everything that is lost, at the same moment.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Lost {
    pub sites: BTreeSet<String>,
    pub nodes: BTreeSet<Node>,
    pub link: bool,
    pub hub: bool,
    pub stores: BTreeSet<String>,
    /// The lost sites that host the hub.
    pub hub_sites: BTreeSet<String>,
    /// The lost sites of which that is not known.
    pub possible_hub_sites: BTreeSet<String>,
}

impl Lost {
    /// Refuses an unknown name. A hub and the site that hosts it are one cluster, so each takes the other with it.
    pub fn of(losses: &[Loss], places: &Places) -> Result<Self, String> {
        let mut lost = Self::default();
        for loss in losses {
            match loss {
                Loss::Link => lost.link = true,
                Loss::Hub => lost.hub = true,
                Loss::Site(name) => {
                    lost.sites
                        .insert(places.check("site", name, &places.sites)?);
                }
                Loss::Store(name) => {
                    lost.stores
                        .insert(places.check("store", name, &places.stores)?);
                }
                Loss::Node(site, name) => {
                    lost.nodes.insert(places.node(site.as_deref(), name)?);
                }
            }
        }
        lost.hub |= !lost.sites.is_disjoint(&places.hub_sites);
        if lost.hub {
            lost.sites.extend(places.hub_sites.iter().cloned());
            lost.hub_sites.clone_from(&places.hub_sites);
        } else {
            lost.possible_hub_sites = &lost.sites & &places.unidentified;
        }
        Ok(lost)
    }

    pub fn has_site(&self, site: &str) -> bool {
        self.sites.contains(site)
    }

    pub fn has_a_node_of(&self, site: &str) -> bool {
        self.nodes.iter().any(|node| node.site == site)
    }

    /// Whether a node is lost, alone or with its site.
    pub fn has_node(&self, site: &str, name: Option<&String>) -> bool {
        let is_it = |node: &Node| node.site == site && Some(&node.name) == name;
        self.has_site(site) || self.nodes.iter().any(is_it)
    }

    /// Such as `site east, the hub`.
    pub fn text(&self) -> String {
        let sites = self.sites.iter().map(|site| format!("site {site}"));
        let nodes = self.nodes.iter().map(|node| format!("node {node}"));
        let stores = self.stores.iter().map(|store| format!("store {store}"));
        let link = self.link.then(|| "the link between the sites".into());
        let hub = self.hub.then(|| "the hub".into());
        all(sites.chain(nodes).chain(stores).chain(link).chain(hub))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places() -> Places {
        let mut places = Places::default();
        places.add_site("east", Some("1"), Some("0"));
        places.add_site("west", Some("2"), Some("0"));
        places.stores.insert("s3".into());
        for (site, name) in [("east", "a"), ("east", "b"), ("west", "b")] {
            let (site, name) = (site.into(), name.into());
            places.nodes.insert(Node { site, name });
        }
        places
    }

    fn lose(words: &str, places: &Places) -> Result<String, String> {
        let losses = parse(&Vec::from_iter(words.split(' ').map(String::from)))?;
        Ok(Lost::of(&losses, places)?.text())
    }

    #[test]
    fn losses_combine_in_either_spelling() {
        for (words, text) in [
            ("hub site east", "site east, the hub"),
            ("site=east hub", "site east, the hub"),
            ("node a node=west/b", "node east/a, node west/b"),
            ("link store s3", "store s3, the link between the sites"),
        ] {
            assert_eq!(lose(words, &places()).unwrap(), text);
        }
    }

    #[test]
    fn an_unknown_name_is_refused_with_the_known_ones() {
        for (words, why) in [
            ("site north", "(available: east, west)"),
            ("store tape", "(available: s3)"),
            ("node west/a", "(available: east/a, east/b, west/b)"),
            ("node north/a", "no site north"),
            ("node b", "choose one of east/b, west/b"),
            ("site", "needs a name"),
            ("rack 1", "Choose from"),
        ] {
            let error = lose(words, &places()).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_name_that_the_hub_cannot_check_is_accepted() {
        let mut places = places();
        places.sites_with_pods.insert("west".into());
        assert_eq!(lose("node west/x", &places).unwrap(), "node west/x");
        places.is_partial = true;
        assert_eq!(lose("site north", &places).unwrap(), "site north");
    }

    #[test]
    fn a_hub_and_the_site_that_hosts_it_are_lost_together() {
        let mut places = places();
        places.add_site("west", Some("0"), Some("0"));
        for words in ["site west", "hub"] {
            assert_eq!(lose(words, &places).unwrap(), "site west, the hub");
        }
        assert_eq!(lose("site east", &places).unwrap(), "site east");
        places.add_site("east", Some("1"), None);
        let lost = Lost::of(&[Loss::Site("east".into())], &places).unwrap();
        assert!(!lost.hub && lost.possible_hub_sites.contains("east"));
    }
}
