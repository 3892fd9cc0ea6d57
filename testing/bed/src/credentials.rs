//! The bed's CA, certificates, tokens and kubeconfigs. They are valid only inside its network namespace.

use std::fmt::Write;
use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};

use crate::layout::{self, Cluster, Engine};
use crate::registry;

/// Users whose tokens are `<cluster>-<user>`, with the names and groups that the API server gives them.
const USERS: [(&str, &str, &str); 3] = [
    ("admin", "admin", "system:masters"),
    // virt-api recognises KubeVirt's own components by these names.
    (
        "virt-controller",
        "system:serviceaccount:kubevirt:kubevirt-controller",
        "system:masters",
    ),
    (
        "virt-handler",
        "system:serviceaccount:kubevirt:kubevirt-handler",
        "system:masters",
    ),
];

pub fn create() -> anyhow::Result<()> {
    let pki = layout::state().join("pki");
    fs::create_dir_all(&pki)?;
    let mut ca = CertificateParams::default();
    ca.distinguished_name
        .push(DnType::CommonName, "farshore-bed");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;
    fs::write(pki.join("ca.crt"), ca.pem())?;
    fs::write(pki.join("ca.key"), ca.key().serialize_pem())?;
    let key = KeyPair::generate()?;
    let certificate = CertificateParams::new([registry::HOST.to_owned()])?.signed_by(&key, &ca)?;
    fs::write(pki.join("registry.crt"), certificate.pem())?;
    fs::write(pki.join("registry.key"), key.serialize_pem())?;
    for cluster in Cluster::ALL {
        let folder = cluster.folder();
        fs::create_dir_all(folder.join("tls"))?;
        let names = [
            cluster.address(),
            cluster.loopback(),
            format!("{}.1", cluster.service_prefix()),
        ];
        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new(names)?.signed_by(&key, &ca)?;
        fs::write(folder.join("tls/server.crt"), certificate.pem())?;
        fs::write(folder.join("tls/server.key"), key.serialize_pem())?;
        let signer = KeyPair::generate()?;
        fs::write(folder.join("tls/tokens.key"), signer.serialize_pem())?;
        fs::write(folder.join("tls/tokens.pub"), signer.public_key_pem())?;
        fs::write(folder.join("tokens.csv"), tokens(cluster)?)?;
        let from_pods = kubeconfig(&[(cluster.name(), cluster, cluster.address())], "admin")?;
        fs::write(folder.join("pods.kubeconfig"), from_pods.to_string())?;
        for (user, ..) in USERS {
            let config = kubeconfig(&[(cluster.name(), cluster, cluster.loopback())], user)?;
            fs::write(
                folder.join(format!("{user}.kubeconfig")),
                config.to_string(),
            )?;
        }
    }
    let contexts = Cluster::ALL.map(|named| {
        let exists = Engine::current().clusters().contains(&named);
        let cluster = if exists { named } else { Cluster::East };
        (named.name(), cluster, cluster.address())
    });
    let all = kubeconfig(&contexts, "admin")?;
    Ok(fs::write(
        layout::state().join("kubeconfig"),
        all.to_string(),
    )?)
}

/// The CA's certificate in base64.
pub fn ca_bundle() -> anyhow::Result<String> {
    Ok(STANDARD.encode(fs::read(layout::state().join("pki/ca.crt"))?))
}

fn tokens(cluster: Cluster) -> anyhow::Result<String> {
    let mut csv = String::new();
    for (user, name, group) in USERS {
        writeln!(csv, "{}-{user},{name},{user},{group}", cluster.name())?;
    }
    for node in cluster.nodes() {
        let (host, name) = (node.hostname(), node.name());
        writeln!(csv, "{host}-kubelet,system:node:{name},{host},system:nodes")?;
        writeln!(csv, "{host}-proxy,system:kube-proxy,{host}")?;
    }
    Ok(csv)
}

/// `servers` has the name of each context, its cluster and the address.
fn kubeconfig(servers: &[(&str, Cluster, String)], user: &str) -> anyhow::Result<Value> {
    let ca = ca_bundle()?;
    let (mut clusters, mut users, mut contexts) = (Vec::new(), Vec::new(), Vec::new());
    for (name, cluster, address) in servers {
        clusters.push(json!({"name": name, "cluster": {"server": format!("https://{address}:6443"), "certificate-authority-data": ca}}));
        users.push(json!({"name": name, "user": {"token": format!("{}-{user}", cluster.name())}}));
        contexts.push(json!({"name": name, "context": {"cluster": name, "user": name}}));
    }
    Ok(json!({
        "apiVersion": "v1", "kind": "Config", "current-context": contexts[0]["name"],
        "clusters": clusters, "users": users, "contexts": contexts,
    }))
}
