//! Starts and kills whole clusters. Control planes run beside the virtual machines, where nothing is emulated.

use anyhow::ensure;

use crate::api::{Api, CORE, is_ready};
use crate::layout::{self, Cluster, Engine, Node, STORE, STORE_KEYS};
use crate::shell::{progress, until, user};
use crate::{ceph, daemons, kubevirt, network, nodes, registry, topolvm};

/// Starts all clusters for the first time. `install_storage` is called for each in Ramen's stories with nodes.
pub async fn create(
    install_storage: impl AsyncFn(Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let engine = Engine::current();
    progress(&format!(
        "Starting {} control planes and {} nodes",
        engine.clusters().len(),
        Node::all().count()
    ));
    if engine == Engine::Testudo {
        start_store()?;
    }
    if engine == Engine::SiteRecovery && !layout::LIBVIRT.is_set() {
        daemons::start_independent("ledger", "farshore-bed ledger")?;
    }
    if layout::REGISTRY.is_set() {
        registry::start()?;
    }
    for node in Node::all() {
        nodes::create_disks(node).await?;
    }
    let all = engine.clusters().iter().map(async |&cluster| {
        start_control_plane(cluster).await?;
        if layout::ramen_has_nodes() {
            install_storage(cluster).await?;
        } else if cluster != Cluster::Hub {
            let name = cluster.name();
            user(&format!(
                "kubectl --context {name} create --validate=false -f testing/bed/files/storage.yaml"
            ))
            .await?;
            if engine == Engine::SiteRecovery {
                kubevirt::install(cluster).await?;
            }
            if topolvm::is_used() {
                topolvm::install(cluster).await?;
            }
        }
        start_the_rest(cluster).await?;
        progress(&format!("Cluster {} is ready", cluster.name()));
        anyhow::Ok(())
    });
    futures::future::try_join_all(all).await?;
    if layout::CEPH.is_set() {
        ceph::pair().await?;
    }
    Ok(())
}

/// Starts a cluster from what its disks hold.
pub async fn power_on(cluster: Cluster) -> anyhow::Result<()> {
    start_control_plane(cluster).await?;
    start_the_rest(cluster).await
}

/// Kills a cluster's nodes and its control plane at one moment.
pub async fn power_off(cluster: Cluster) -> anyhow::Result<()> {
    network::set_reachable(cluster, false).await?;
    daemons::kill(cluster, "*").await
}

pub fn has_power(cluster: Cluster) -> bool {
    daemons::is_started(cluster, "etcd")
}

/// Starts MinIO in the hub's folder, which belongs to neither site.
pub fn start_store() -> anyhow::Result<()> {
    let [access, secret] = STORE_KEYS;
    let minio = format!(
        "MINIO_ROOT_USER={access} MINIO_ROOT_PASSWORD={secret} MINIO_UPDATE=off MINIO_BROWSER=off
         minio server --address {STORE} --certs-dir store-certs store"
    );
    daemons::start(Cluster::Hub, "minio", &minio)
}

/// Starts a site's own MinIO.
pub fn start_site_store(site: Cluster) -> anyhow::Result<()> {
    let ([access, secret], address) = (STORE_KEYS, site.address());
    let minio = format!(
        "MINIO_ROOT_USER={access} MINIO_ROOT_PASSWORD={secret} MINIO_UPDATE=off MINIO_BROWSER=off
         minio server --address {address}:9000 --certs-dir store-certs store"
    );
    daemons::start(site, "minio", &minio)
}

pub async fn start_control_plane(cluster: Cluster) -> anyhow::Result<()> {
    // Ramen's bed counts the operators' requests, signs the certificates of OCM's agents, and has a stand-in for a node.
    let is_ramen = layout::is_ramen_bed();
    let (server_flags, manager_flags) = if is_ramen {
        (
            "--audit-policy-file ../files/audit.yaml --audit-log-path audit.json --audit-log-maxsize 2000",
            "--cluster-signing-cert-file ../pki/ca.crt --cluster-signing-key-file ../pki/ca.key
             --controllers '*,-node-lifecycle-controller'",
        )
    } else if layout::ramen_has_nodes() {
        // That controller would evict the pods of the stand-in. Without it, nothing removes a new node's taint.
        (
            "--disable-admission-plugins TaintNodesByCondition",
            "--controllers '*,-node-lifecycle-controller'",
        )
    } else {
        ("", "")
    };
    let (name, address, loopback) = (cluster.name(), cluster.address(), cluster.loopback());
    let services = format!("{}.0/24", cluster.service_prefix());
    network::set_reachable(cluster, true).await?;
    let etcd = format!(
        "etcd --data-dir etcd --unsafe-no-fsync --log-level warn --heartbeat-interval 1000 --election-timeout 5000
         --listen-client-urls http://{loopback}:2379 --advertise-client-urls http://{loopback}:2379
         --listen-peer-urls http://{loopback}:2380"
    );
    daemons::start(cluster, "etcd", &etcd)?;
    // Without kube-proxy beside it, the API server reaches webhooks by their pods' addresses: aggregator routing.
    let apiserver = format!(
        "kube-apiserver --etcd-servers http://{loopback}:2379 --bind-address {loopback} --advertise-address {address}
         --tls-cert-file tls/server.crt --tls-private-key-file tls/server.key --token-auth-file tokens.csv
         --client-ca-file ../pki/ca.crt --requestheader-client-ca-file ../pki/ca.crt --requestheader-allowed-names front-proxy
         --authorization-mode Node,RBAC --allow-privileged
         --enable-admission-plugins NodeRestriction,OwnerReferencesPermissionEnforcement
         --service-account-issuer https://{name}.bed.example --service-account-key-file tls/tokens.pub
         --service-account-signing-key-file tls/tokens.key --service-cluster-ip-range {services}
         --enable-aggregator-routing --kubelet-preferred-address-types InternalIP {server_flags}"
    );
    daemons::start(cluster, "kube-apiserver", &apiserver)?;
    if layout::ramen_has_nodes() {
        start_site_store(cluster)?;
    }
    daemons::start(cluster, "relay", &format!("farshore-bed relay {name}"))?;
    for node in cluster.nodes().filter(|_| !is_ramen) {
        nodes::power_on(node)?;
    }
    let api = Api::new(cluster, "admin").await?;
    let default = format!("{CORE}/namespaces/default/services/kubernetes");
    until(&format!("the API server of {name}"), async || {
        api.get(&default).await
    })
    .await?;
    let common = "--kubeconfig admin.kubeconfig --leader-elect=false --secure-port 0";
    let manager = format!(
        "kube-controller-manager {common} --use-service-account-credentials
         --service-account-private-key-file tls/tokens.key --root-ca-file ../pki/ca.crt {manager_flags}"
    );
    daemons::start(cluster, "kube-controller-manager", &manager)?;
    if is_ramen {
        return Ok(());
    }
    daemons::start(
        cluster,
        "kube-scheduler",
        &format!("kube-scheduler {common}"),
    )
}

async fn start_the_rest(cluster: Cluster) -> anyhow::Result<()> {
    if cluster != Cluster::Hub {
        if Engine::current() == Engine::SiteRecovery {
            kubevirt::start(cluster)?;
        }
        if !layout::LIBVIRT.is_set() {
            let command = format!("farshore-bed stand-ins {}", cluster.name());
            daemons::start(cluster, "stand-ins", &command)?;
        }
    }
    let api = Api::new(cluster, "admin").await?;
    for node in cluster.nodes() {
        wait_for_node(&api, node).await?;
    }
    if cluster != Cluster::Hub && topolvm::is_used() {
        topolvm::start(cluster).await?;
    }
    if layout::CEPH.is_set() {
        ceph::start(cluster).await?;
    }
    if cluster != Cluster::Hub && layout::LIBVIRT.is_set() {
        nodes::run(cluster.first_node(), "/etc/bed/virt-handler.sh").await?;
    }
    Ok(())
}

/// Waits until the kubelet of the node's current boot reports Ready. An earlier boot's status may still be stored.
pub async fn wait_for_node(api: &Api, node: Node) -> anyhow::Result<()> {
    until(&format!("node {}", node.hostname()), async || {
        let object = api.get(&format!("{CORE}/nodes/{}", node.name())).await?;
        ensure!(is_ready(&object), "it is not Ready");
        let boot = nodes::run(node, "cat /proc/sys/kernel/random/boot_id").await?;
        ensure!(
            object["status"]["nodeInfo"]["bootID"] == boot,
            "its kubelet has not reported since the boot"
        );
        Ok(())
    })
    .await
}
