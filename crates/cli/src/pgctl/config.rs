//! `pgctl config`: hubs by name. The file says where their kubeconfigs are, and holds no credential.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::session::Globals;
use crate::cluster::{Access, name};
use crate::exit::Exit;
use crate::table::{cell, table};

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Keep --kubeconfig, --context and --zone under a name
    SetHub {
        #[arg(value_parser = name)]
        name: String,
    },
    /// Use this hub wherever no flag names another
    UseHub { name: String },
    /// Forget a hub
    DeleteHub { name: String },
    /// List the named hubs
    #[command(visible_alias = "view")]
    List,
    /// `set-cluster quorum` is `set-hub quorum` and `use-hub quorum` in one
    SetCluster {
        #[arg(value_parser = ["quorum", "primary", "dr"])]
        role: String,
    },
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    current: Option<String>,
    hubs: BTreeMap<String, Entry>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Entry {
    kubeconfig: Option<PathBuf>,
    pub context: Option<String>,
    pub zone: Option<String>,
}

impl Entry {
    pub fn access(&self) -> Access {
        Access {
            kubeconfig: self.kubeconfig.clone(),
            context: self.context.clone(),
        }
    }

    /// What the flags mean now, in a form that means the same in another folder and after `kubectl config use-context`.
    async fn pinned(globals: &Globals) -> anyhow::Result<Self> {
        if globals.namespace.is_some() || globals.hub.is_some() {
            return Err(Exit::Usage.because("-n and --hub are not kept; name the zone with --zone, and the hub with --kubeconfig and --context"));
        }
        let access = &globals.access;
        access.connect("the hub").await?;
        let of_environment = std::env::var_os("KUBECONFIG")
            .map(PathBuf::from)
            .filter(|one| one.is_file());
        Ok(Self {
            kubeconfig: access
                .kubeconfig
                .clone()
                .or(of_environment)
                .map(std::path::absolute)
                .transpose()?,
            context: access.context.clone().or(access.file()?.current_context),
            zone: globals.zone.clone(),
        })
    }
}

/// The hub of `--hub`, or of `--kubeconfig` and `--context`; else the one in use; else kubectl's.
pub fn choose(globals: &Globals) -> anyhow::Result<Entry> {
    let Access {
        kubeconfig,
        context,
    } = globals.access.clone();
    if kubeconfig.is_some() || context.is_some() {
        if globals.hub.is_some() {
            return Err(Exit::Usage
                .because("name the hub either with --hub, or with --kubeconfig and --context"));
        }
        return Ok(Entry {
            kubeconfig,
            context,
            zone: None,
        });
    }
    let file = File::read(globals)?;
    let name = globals.hub.as_ref().or(file.current.as_ref());
    name.map_or(Ok(Entry::default()), |name| file.hub(name).cloned())
}

fn path(globals: &Globals) -> PathBuf {
    globals.config.clone().unwrap_or_else(|| {
        std::env::home_dir()
            .unwrap_or_default()
            .join(".pgctl/config.yaml")
    })
}

impl File {
    fn read(globals: &Globals) -> anyhow::Result<Self> {
        let path = path(globals);
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(Self::default());
            }
            text => text.with_context(|| format!("reading {}", path.display()))?,
        };
        // Not the parser's message: it quotes the file, which may be a kubeconfig by mistake.
        serde_saphyr::from_str(&text).map_err(|_| {
            Exit::Usage.because(format!(
                "{} is not a configuration of pgctl. Correct it, or name the hub with --context",
                path.display()
            ))
        })
    }

    fn write(&self, globals: &Globals) -> anyhow::Result<()> {
        let path = path(globals);
        let path = path.canonicalize().unwrap_or(path);
        let (next, text) = (
            path.with_extension(std::process::id().to_string()),
            serde_saphyr::to_string(self)?,
        );
        path.parent()
            .map_or(Ok(()), std::fs::create_dir_all)
            .and_then(|()| std::fs::write(&next, text))
            .and_then(|()| std::fs::rename(&next, &path))
            .with_context(|| format!("writing {}", path.display()))
    }

    fn hub(&self, name: &str) -> anyhow::Result<&Entry> {
        self.hubs.get(name).ok_or_else(|| {
            Exit::Usage.because(format!(
                "no hub is named {name}. List them with: {} config list",
                super::program()
            ))
        })
    }

    fn table(&self) -> String {
        let rows = self.hubs.iter().map(|(name, hub)| {
            vec![
                if self.current.as_ref() == Some(name) {
                    "*"
                } else {
                    ""
                }
                .into(),
                name.clone(),
                cell(hub.context.as_ref()),
                cell(hub.zone.as_ref()),
                cell(hub.kubeconfig.as_ref().map(|file| file.display())),
            ]
        });
        table("CURRENT NAME CONTEXT ZONE KUBECONFIG", rows)
    }
}

impl Verb {
    pub async fn run(self, globals: &Globals) -> anyhow::Result<()> {
        let mut file = File::read(globals)?;
        let done = match self {
            Self::List => return globals.output.print(&file, &file.table()),
            Self::SetHub { name } => {
                file.hubs
                    .insert(name.clone(), Entry::pinned(globals).await?);
                format!("hub {name} set")
            }
            Self::UseHub { name } => {
                file.hub(&name)?;
                format!("hub {} is in use", file.current.insert(name))
            }
            Self::DeleteHub { name } => {
                file.hub(&name)?;
                file.hubs.remove(&name);
                file.current.take_if(|current| *current == name);
                format!("hub {name} deleted")
            }
            Self::SetCluster { role } if role == "quorum" => {
                file.hubs
                    .insert(role.clone(), Entry::pinned(globals).await?);
                format!("hub {} is in use", file.current.insert(role))
            }
            Self::SetCluster { .. } => {
                return Err(Exit::Usage.because("pgctl needs only the hub (quorum), which holds the credentials of the workload clusters. Store those with `tsrctl zone-credential create`"));
            }
        };
        file.write(globals)?;
        globals.output.print(&file, &done)
    }
}
