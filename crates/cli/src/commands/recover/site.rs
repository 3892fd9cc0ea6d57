//! Connects to the sites of `recover`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;

use crate::cluster::{Access, Cluster};
use crate::exit::Exit;
use crate::output;

/// A site that has not responded by then counts as lost.
const FIRST_RESPONSE: Duration = Duration::from_secs(5);

pub struct Site {
    pub cluster: Cluster,
    /// UID of its namespace kube-system.
    pub uid: String,
    /// The file that was named, if no context was.
    pub file: Option<PathBuf>,
}

/// A file's name may have a colon, and so may a context's.
fn access(from: &str, hub: &Access) -> Access {
    let ends = from
        .match_indices(':')
        .map(|(at, _)| at)
        .chain([from.len()]);
    let Some(end) = ends.rev().find(|end| Path::new(&from[..*end]).is_file()) else {
        return hub.with_context(from);
    };
    Access {
        kubeconfig: Some(from[..end].into()),
        context: from.get(end + 1..).map(Into::into),
    }
}

impl Site {
    async fn connect(from: &str, hub: &Access) -> anyhow::Result<Self> {
        let access = access(from, hub);
        let cluster = access.connect(&format!("--from {from}")).await?;
        let Ok(uid) = tokio::time::timeout(FIRST_RESPONSE, cluster.uid()).await else {
            return Err(Exit::Unreachable.because(format!(
                "{} ({}) timed out after {} s",
                cluster.name,
                cluster.server(),
                FIRST_RESPONSE.as_secs()
            )));
        };
        Ok(Self {
            uid: uid?,
            file: access.kubeconfig.filter(|_| access.context.is_none()),
            cluster,
        })
    }

    /// The sites that respond. They are asked side by side, so one that is lost costs one timeout.
    pub async fn all(from: &[String], hub: &Access) -> anyhow::Result<Vec<Self>> {
        let (mut sites, mut unreachable) = (Vec::<Self>::new(), Vec::new());
        for site in join_all(from.iter().map(|from| Self::connect(from, hub))).await {
            match site {
                Ok(site) => match sites.iter().find(|other| other.uid == site.uid) {
                    Some(other) => {
                        let (one, other) = (&other.cluster.name, &site.cluster.name);
                        return Err(Exit::Refused
                            .because(format!("a cluster is named twice: {one} and {other}")));
                    }
                    None => sites.push(site),
                },
                Err(error) if Exit::of(&error) == Exit::Unreachable => unreachable.push(error),
                Err(error) => return Err(error),
            }
        }
        if sites.is_empty() && !unreachable.is_empty() {
            return Err(unreachable.swap_remove(0));
        }
        for error in unreachable {
            output::note(&format!("warning: {error:#}. Continuing without it."));
        }
        Ok(sites)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_a_file_a_file_with_a_context_or_a_context() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a:b");
        std::fs::write(&file, "").unwrap();
        let hub = Access::default();
        let parts = |from: String| {
            let access = access(&from, &hub);
            (access.kubeconfig, access.context)
        };
        let typed = file.display();
        assert_eq!(parts(format!("{typed}")), (Some(file.clone()), None));
        assert_eq!(
            parts(format!("{typed}:api:6443")),
            (Some(file.clone()), Some("api:6443".into()))
        );
        assert_eq!(parts("api:6443".into()), (None, Some("api:6443".into())));
    }
}
