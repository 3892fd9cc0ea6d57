//! The commands that remain after Testudo has got access to its sites. They need passwords, so the user runs them.

use farshore_common::text::shell;

use super::access::{Grant, VELERO_NAMESPACE};
use crate::install::release::Change;

/// A shell script, from Velero to the bucket. `sites` are the primary and the standby.
pub fn next_commands(release: &Change, sites: [&Grant<'_>; 2]) -> String {
    let (hub, home) = (&release.target.site.place, &release.release.namespace);
    let kubectl = format!("kubectl{}", hub.context_flag);
    let [primary, standby] = sites.map(|it| &it.site.place.name);
    let registry = &release.values["image"]["registry"];
    let mut script = String::from(
        "# To finish Testudo's setup, run the commands below. First set S3_ENDPOINT,\n\
         # S3_REGION, S3_BUCKET, S3_ACCESS_KEY and S3_SECRET_KEY.\n\
         # An http:// endpoint exposes Secrets to the network, and needs S3_PLAIN_HTTP=true.\n",
    );
    script += &password(sites);
    let mut clusters = String::new();
    for grant in sites.into_iter().filter(|it| !it.is_registered) {
        let place = &grant.site.place;
        let velero = match &grant.velero {
            Some(namespace) => format!("veleroNamespace: \"{namespace}\""),
            None => {
                let kubectl = format!("kubectl{}", place.context_flag);
                script += &format!(
                    r#"# Cluster {} has no Velero. Testudo will install it.
{kubectl} label namespace {VELERO_NAMESPACE} pod-security.kubernetes.io/enforce=privileged
{kubectl} -n {VELERO_NAMESPACE} create secret generic velero-repo-credentials --from-literal=repository-password="${{VELERO_PASSWORD:?}}"
"#,
                    place.name
                );
                if !grant.installs_velero {
                    script += &format!(
                        "# This makes Testudo an administrator there. Without the file, repeat `install` with --allow-velero-install.\n\
                         {kubectl} apply -f charts/testudo-velero-installer.yaml\n"
                    );
                }
                format!("veleroInstall: {{imageRegistry: {registry}}}")
            }
        };
        clusters += &format!(
            r#"apiVersion: testudo.softcdata.com/v1
kind: Cluster
metadata: {{name: "{}"}}
spec:
  kubeConfigSecretRef: {{name: {}}}
  {velero}
---
"#,
            place.name,
            grant.secret_name()
        );
    }
    let (home, check) = (shell(home), hub.command("check testudo --wait"));
    script
        + &format!(
            r#"{kubectl} -n {home} create secret generic s3-keys --from-literal=accessKey="${{S3_ACCESS_KEY:?}}" --from-literal=secretKey="${{S3_SECRET_KEY:?}}"
{kubectl} -n {home} apply -f - <<'END'
{clusters}apiVersion: testudo.softcdata.com/v1
kind: DisasterConfig
metadata: {{name: {primary}-{standby}}}
spec: {{sourceCluster: "{primary}", targetCluster: "{standby}", storageRepository: default}}
END
{kubectl} -n {home} apply -f - <<END
apiVersion: testudo.softcdata.com/v1
kind: StorageRepository
metadata: {{name: default}}
spec:
  storageType: S3
  endpoint: "${{S3_ENDPOINT:?}}"
  allowPlainHTTP: ${{S3_PLAIN_HTTP:-false}}
  region: "${{S3_REGION:?}}"
  bucket: "${{S3_BUCKET:?}}"
  credentialSecretRef: {{name: s3-keys}}
END
{check}"#
        )
}

/// The standby can restore the primary's volumes only if both Veleros have the same password.
fn password(sites: [&Grant<'_>; 2]) -> String {
    let found = sites.map(|it| Some((&it.site.place, it.velero.as_deref()?)));
    match found {
        [None, None] => "# Set VELERO_PASSWORD too, and keep it outside both clusters.\n".into(),
        [Some(_), Some(_)] => {
            "# Both Veleros must have the same password in their Secret velero-repo-credentials.\n"
                .into()
        }
        [Some((place, namespace)), None] | [None, Some((place, namespace))] => format!(
            r#"# The new Velero needs the password of the one on {}.
VELERO_PASSWORD=$(kubectl{} -n {} get secret velero-repo-credentials -o jsonpath='{{.data.repository-password}}' | base64 -d)
"#,
            place.name,
            place.context_flag,
            shell(namespace)
        ),
    }
}
