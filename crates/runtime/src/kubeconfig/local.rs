//! The user's own kubeconfig files, read as kubectl reads them. These may name files and login plugins.

use std::io::ErrorKind;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use kube::Config;
use kube::config::{ExecAuthCluster, Kubeconfig};

use super::{Context, header, invalid, parse, trust, value};
use crate::ConnectError;

/// The files that KUBECONFIG lists; none if it is not set.
pub fn listed() -> Vec<PathBuf> {
    let list = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let files = std::env::split_paths(&list);
    files.filter(|file| !file.as_os_str().is_empty()).collect()
}

/// The named file or list of files; else those of KUBECONFIG; else `~/.kube/config`.
pub fn files(named: Option<&Path>) -> Vec<PathBuf> {
    match (named, listed()) {
        (Some(file), _) if file.exists() => vec![file.into()],
        (Some(list), _) => std::env::split_paths(list).collect(),
        (None, listed) if !listed.is_empty() => listed,
        (None, _) => vec![
            std::env::home_dir()
                .unwrap_or_default()
                .join(".kube/config"),
        ],
    }
}

/// Merges the files; the first that sets something wins. Missing files are skipped, unless all are missing.
pub fn read(files: &[PathBuf]) -> Result<Kubeconfig, ConnectError> {
    let mut merged: Option<Kubeconfig> = None;
    for path in files {
        let unusable = |why: String| invalid(format_args!("{} {why}", path.display()));
        let mut file = match std::fs::read(path) {
            Ok(bytes) => parse(&bytes).map_err(unusable)?,
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(unusable(format!("cannot be read: {error}"))),
        };
        resolve_paths(&mut file, path.parent().unwrap_or(Path::new("")));
        // `kubectl config` writes an empty one into files that have none.
        file.current_context.take_if(|name| name.is_empty());
        let both = merged.unwrap_or_default().merge(file);
        merged = Some(both.map_err(|_| {
            unusable("has another kind or apiVersion than the files before it".into())
        })?);
    }
    merged.ok_or_else(|| {
        let names: Vec<_> = files
            .iter()
            .map(|file| file.display().to_string())
            .collect();
        invalid(format_args!("{} does not exist", names.join(" or ")))
    })
}

/// Paths in a kubeconfig are relative to its folder. A plugin's bare name is looked up in PATH instead.
fn resolve_paths(file: &mut Kubeconfig, folder: &Path) {
    let resolve = |path: &mut String| {
        if !path.is_empty() {
            *path = folder.join(&*path).to_string_lossy().into_owned();
        }
    };
    for cluster in file.clusters.iter_mut().flat_map(|c| &mut c.cluster) {
        cluster.certificate_authority.iter_mut().for_each(resolve);
    }
    for user in file.auth_infos.iter_mut().flat_map(|u| &mut u.auth_info) {
        let files = [
            &mut user.token_file,
            &mut user.client_certificate,
            &mut user.client_key,
        ];
        files.into_iter().flatten().for_each(resolve);
        let command = user.exec.iter_mut().flat_map(|exec| &mut exec.command);
        command
            .filter(|command| command.contains(MAIN_SEPARATOR))
            .for_each(resolve);
    }
}

/// The configuration of a client for the context of this name, or the current one.
pub fn config(file: &Kubeconfig, context: Option<&str>) -> Result<Config, ConnectError> {
    let context = Context::select(file, context)?;
    let mut config = context.embedded()?;
    let read = |field: &str, path: &str| {
        std::fs::read(path).map_err(|error| {
            invalid(format_args!(
                "names the {field} {path}, which cannot be read: {error}"
            ))
        })
    };
    if let (None, Some(path)) = (
        &config.root_cert,
        value(&context.cluster.certificate_authority),
    ) {
        trust(&mut config, &read("certificate-authority", path)?)?;
    }
    let (user, own) = (context.user.unwrap_or_default(), &mut config.auth_info);
    if let (None, Some(path)) = (&own.token, value(&user.token_file)) {
        let token = String::from_utf8_lossy(&read("tokenFile", path)?).into_owned();
        // kube rereads the file, as a projected token needs, but does not trim it.
        if token == token.trim() {
            own.token_file = Some(path.into());
        } else {
            own.token = Some(header("tokenFile", &token)?.into());
        }
    }
    own.client_certificate = value(&user.client_certificate).map(Into::into);
    own.client_key = value(&user.client_key).map(Into::into);
    own.auth_provider = user.auth_provider;
    own.exec = user.exec;
    if let Some(exec) = own.exec.as_mut().filter(|exec| exec.provide_cluster_info) {
        let cluster = ExecAuthCluster::try_from(&context.cluster);
        exec.cluster =
            Some(cluster.map_err(|error| invalid(format_args!("cannot be used: {error}")))?);
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::super::secret;
    use super::*;

    const EAST: &str = "current-context: east
contexts: [{name: east, context: {cluster: east, user: me, namespace: dr-m}}]
clusters: [{name: east, cluster: {server: 'https://127.0.0.1:6443', insecure-skip-tls-verify: true}}]
";

    fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
        std::fs::write(folder.join(name), text).unwrap();
        folder.join(name)
    }

    #[test]
    fn a_list_is_merged_as_kubectl_merges_it() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        write(folder, "token", "t\n");
        let users = "current-context: ''\nusers: [{name: me, user: {tokenFile: token}}]";
        let files = [
            folder.join("gone"),
            write(folder, "users", users),
            write(folder, "empty", ""),
            write(folder, "east", EAST),
        ];
        let config = config(&read(&files).unwrap(), None).unwrap();
        assert_eq!(config.default_namespace, "dr-m");
        assert_eq!(secret(&config.auth_info.token), Some("t"));
        let why = read(&files[..1]).unwrap_err().to_string();
        assert!(why.ends_with("gone does not exist"), "{why}");
    }

    #[test]
    fn a_broken_file_is_named_with_its_line() {
        let folder = tempfile::tempdir().unwrap();
        let broken = write(folder.path(), "broken", "kind: Config\nusers: SECRET\n");
        let why = read(&[write(folder.path(), "east", EAST), broken])
            .unwrap_err()
            .to_string();
        assert!(
            why.contains("/broken ") && why.contains("line 2") && !why.contains("SECRET"),
            "{why}"
        );
    }

    #[tokio::test]
    async fn a_plugin_that_is_not_installed_is_named_with_its_hint() {
        let folder = tempfile::tempdir().unwrap();
        let users = "users: [{name: me, user: {exec: {command: ./kubelogin, installHint: Install it first}}}]";
        let file = read(&[write(folder.path(), "east", &format!("{EAST}{users}"))]).unwrap();
        let made = crate::client(config(&file, None).unwrap(), "test");
        let why = made.err().unwrap().to_string();
        let plugin = folder.path().join("./kubelogin");
        assert!(
            why.contains(plugin.to_str().unwrap()) && why.contains("Install it first"),
            "{why}"
        );
    }
}
