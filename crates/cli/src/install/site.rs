//! The flag `--site`: a workload cluster, reached with a context of the user's kubeconfig.

use farshore_common::object;
use farshore_common::text::shell;
use serde_json::Value;

use crate::cluster::{Access, Cluster, name};
use crate::exit::{Exit, advise};

/// A value of the flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteFlag {
    name: String,
    context: String,
}

impl SiteFlag {
    pub fn context(&self) -> &str {
        &self.context
    }
}

/// As it is typed into a shell.
impl std::fmt::Display for SiteFlag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.name == self.context {
            true => f.write_str(&self.name),
            false => write!(f, "{}={}", self.name, shell(&self.context)),
        }
    }
}

/// Reads `NAME[=CONTEXT]`.
pub fn parse(text: &str) -> Result<SiteFlag, String> {
    let (site, context) = text.split_once('=').unwrap_or((text, text));
    match (name(site), context) {
        (Ok(_), "") => Err("expected NAME=CONTEXT, such as east=my-context".into()),
        (Ok(name), context) => Ok(SiteFlag {
            name,
            context: context.into(),
        }),
        (Err(why), _) => Err(format!(
            "{why}. For a context with another name, write NAME=CONTEXT"
        )),
    }
}

/// How reports and commands name a cluster.
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// `hub`, or the name that the engines know it by.
    pub name: String,
    /// ` --context NAME`, or nothing for the current context.
    pub context_flag: String,
}

impl Place {
    pub fn new(name: &str, context: Option<&str>) -> Self {
        let flag = context.map(|context| format!(" --context {}", shell(context)));
        Self {
            name: name.into(),
            context_flag: flag.unwrap_or_default(),
        }
    }

    /// `Run: kubectl --context east …`.
    pub fn run(&self, words: &str) -> String {
        format!("Run: kubectl{} {words}", self.context_flag)
    }

    /// `Run: kubectl describe …` for an object of this resource.
    pub fn describe(&self, resource: &str, object: &Value) -> String {
        let words = format!("describe {resource} {}", object::name(object));
        match object::namespace(object) {
            "" => self.run(&words),
            home => self.run(&format!("-n {home} {words}")),
        }
    }

    /// A command of `kubectl dr` for this hub. kubectl passes a plugin only the flags after its name.
    pub fn command(&self, words: &str) -> String {
        format!("kubectl dr {words}{}", self.context_flag)
    }
}

/// The hub or a workload cluster.
#[derive(Clone)]
pub struct Site {
    pub place: Place,
    pub cluster: Cluster,
}

/// The hub. Nothing is sent yet.
pub async fn hub(access: &Access) -> anyhow::Result<Site> {
    Ok(Site {
        place: Place::new("hub", access.context.as_deref()),
        cluster: access.connect("the hub").await?,
    })
}

/// The sites, from the hub's kubeconfig file. Nothing is sent yet.
pub async fn connect(flags: &[SiteFlag], hub: &Access) -> anyhow::Result<Vec<Site>> {
    let mut sites = Vec::<Site>::new();
    for SiteFlag { name, context } in flags {
        if sites.iter().any(|site| site.place.name == *name) {
            return Err(Exit::Usage.because(format!("--site {name} is given twice")));
        }
        let access = hub.with_context(context);
        let cluster = access.connect(&format!("cluster {name}")).await;
        let advice = format!("To use another context, write --site {name}=CONTEXT");
        sites.push(Site {
            place: Place::new(name, Some(context)),
            cluster: cluster.map_err(|error| advise(&error, &advice))?,
        });
    }
    Ok(sites)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_has_the_context_of_its_name_unless_another_is_given() {
        assert_eq!(parse("east").unwrap().context, "east");
        assert_eq!(parse("east=admin@a=b").unwrap().context, "admin@a=b");
        for wrong in ["", "east=", "admin@east", "../x=y"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
