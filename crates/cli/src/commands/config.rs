//! `config`: named hubs. The file holds the paths of their kubeconfigs, and no credential.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context;
use farshore_common::spelling;
use farshore_runtime::kubeconfig::{decode, local, location};
use serde::{Deserialize, Serialize};

use super::options::{GlobalOptions, program};
use crate::cluster::{Access, name};
use crate::exit::Exit;
use crate::table::{cell, table};

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Save --kubeconfig, --context and --zone under a name
    SetHub {
        /// Name for the hub
        #[arg(value_parser = name)]
        name: String,
    },
    /// Make a saved hub the default
    UseHub {
        /// Name of the saved hub
        name: String,
    },
    /// Delete a saved hub
    DeleteHub {
        /// Name of the saved hub
        name: String,
    },
    /// List the saved hubs
    #[command(visible_alias = "view")]
    List,
    /// Save a hub as `quorum` and make it the default
    SetCluster {
        /// Role of the cluster; only `quorum`, the hub, can be saved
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
    /// A file, or a list of files as in KUBECONFIG.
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
    async fn pinned(globals: &GlobalOptions) -> anyhow::Result<Self> {
        if globals.namespace.is_some() || globals.hub.is_some() {
            return Err(Exit::Usage.because("-n and --hub cannot be saved. Select the zone with --zone, and the hub with --kubeconfig and --context"));
        }
        let access = &globals.access;
        access.connect("the hub").await?;
        let files = match &access.kubeconfig {
            Some(named) => local::files(Some(named)),
            None => local::listed(),
        };
        let files = files.into_iter().filter(|file| file.exists());
        let files = files
            .map(std::path::absolute)
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            kubeconfig: match files.as_slice() {
                [] => None,
                [one] => Some(one.clone()),
                list => Some(std::env::join_paths(list)?.into()),
            },
            context: access.context.clone().or(access.file()?.current_context),
            zone: globals.zone.clone(),
        })
    }
}

/// The hub of `--hub`, or of `--kubeconfig` and `--context`; else the one in use; else kubectl's.
pub fn choose(globals: &GlobalOptions) -> anyhow::Result<Entry> {
    let Access {
        kubeconfig,
        context,
    } = globals.access.clone();
    if kubeconfig.is_some() || context.is_some() || globals.is_dr {
        if globals.hub.is_some() {
            return Err(
                Exit::Usage.because("--hub cannot be combined with --kubeconfig or --context")
            );
        }
        return Ok(Entry {
            kubeconfig,
            context,
            zone: None,
        });
    }
    warn_if_missing(globals);
    let file = File::read(globals)?;
    let name = globals.hub.as_ref().or(file.current.as_ref());
    name.map_or(Ok(Entry::default()), |name| file.hub(name).cloned())
}

fn path(globals: &GlobalOptions) -> PathBuf {
    globals.config.clone().unwrap_or_else(|| {
        std::env::home_dir()
            .unwrap_or_default()
            .join(".pgctl/config.yaml")
    })
}

/// A mistyped `--config` sends the command to kubectl's current context, but scripts may rely on that. PGCTL_CONFIG only
/// moves the default, which need not exist yet.
fn warn_if_missing(globals: &GlobalOptions) {
    let default = std::env::var_os("PGCTL_CONFIG").map(PathBuf::from);
    if let Some(named) = &globals.config
        && globals.config != default
        && !named.exists()
    {
        crate::output::note(&format!(
            "warning: --config {0} does not exist, so no saved hub is used. Correct the path, or create the file. Run: {1} --config {0} config set-hub NAME",
            farshore_common::text::shell(&named.to_string_lossy()),
            program()
        ));
    }
}

impl File {
    fn read(globals: &GlobalOptions) -> anyhow::Result<Self> {
        let path = path(globals);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(Self::default());
            }
            bytes => bytes.with_context(|| format!("reading {}", path.display()))?,
        };
        let invalid = |detail: &str| {
            Exit::Usage.because(format!(
                "{} is not a pgctl configuration{detail}. Correct it, or select the hub with --context",
                path.display()
            ))
        };
        let text = decode(&bytes).ok_or_else(|| invalid(" (it is not text)"))?;
        // Not the parser's message: it quotes the file, which may be a kubeconfig by mistake.
        let mut documents: Vec<Self> =
            serde_saphyr::from_multiple(&text).map_err(|error| invalid(&location(&error)))?;
        if documents.len() > 1 {
            return Err(invalid(" (it has several YAML documents)"));
        }
        Ok(documents.pop().unwrap_or_default())
    }

    fn write(&self, globals: &GlobalOptions) -> anyhow::Result<()> {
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
                "no hub is saved as {name}{}. Run: {} config list",
                spelling::hint(name, self.hubs.keys()),
                program()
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
    pub async fn run(self, globals: &GlobalOptions) -> anyhow::Result<()> {
        if !matches!(self, Self::SetHub { .. } | Self::SetCluster { .. }) {
            warn_if_missing(globals);
        }
        let mut file = File::read(globals)?;
        let done = match self {
            Self::List => return globals.output.print(&file, &file.table()),
            Self::SetHub { name } => {
                file.hubs
                    .insert(name.clone(), Entry::pinned(globals).await?);
                format!("hub {name} saved")
            }
            Self::UseHub { name } => {
                file.hub(&name)?;
                format!("hub {} is now the default", file.current.insert(name))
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
                format!("hub {} is now the default", file.current.insert(role))
            }
            Self::SetCluster { .. } => {
                return Err(Exit::Usage.because("pgctl connects only to the hub (quorum), which holds the credentials of the workload clusters. Store each one there. Run: tsrctl zone-credential create --zone ZONE --cluster CLUSTER"));
            }
        };
        file.write(globals)?;
        globals.output.print(&file, &done)
    }
}
