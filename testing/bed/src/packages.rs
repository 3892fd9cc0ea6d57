//! What the bed is made from: programs of this machine, and packages that are fetched once.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, ensure};

use crate::layout::{self, Engine};
use crate::shell::{progress, quote, run};

const KUBERNETES: &str = "1.34";
/// Programs of this machine, each with its Debian package.
const TOOLS: [(&str, &str); 8] = [
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("mmdebstrap", "mmdebstrap"),
    ("buildah", "buildah"),
    ("ip", "iproute2"),
    ("mke2fs", "e2fsprogs"),
    ("depmod", "kmod"),
    ("nsenter", "util-linux"),
    ("pkill", "procps"),
];
/// Where Debian has the clients of PostgreSQL.
pub const POSTGRESQL: &str = "/usr/lib/postgresql/15/bin";
const DEBIAN: &str = "mmdebstrap --quiet --variant=apt --dpkgopt='path-exclude=/usr/share/doc/*' \
                      --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*'";

/// Names everything that this machine lacks, with the command that installs it.
pub async fn check(
    engine: Engine,
    has_linux_guest: bool,
    ramen_has_nodes: bool,
) -> anyhow::Result<()> {
    let here = layout::repository();
    let found = async |program: &str| run(here, &format!("command -v {program}")).await.is_ok();
    let mut problems = Vec::new();
    if run(here, "uname -sm").await? != "Linux x86_64" {
        problems.push("It runs on Debian for x86_64.".to_owned());
    }
    if run(here, "id -u").await? != "0" {
        problems.push("It needs root, for its network namespace and its root file systems.".into());
    }
    let amcheck = format!("{POSTGRESQL}/pg_amcheck");
    let client = (&*amcheck, "postgresql-client-15");
    let mut tools = TOOLS.to_vec();
    if engine == Engine::Testudo {
        tools.extend([client, ("openssl", "openssl")]);
    }
    if ramen_has_nodes {
        tools.push(client);
    }
    if has_linux_guest {
        tools.extend([client, ("syslinux", "syslinux"), ("sfdisk", "fdisk")]);
    }
    let mut missing = Vec::new();
    for (program, package) in tools {
        if !found(program).await {
            missing.push(package);
        }
    }
    if engine == Engine::Ramen && !found("curl").await {
        missing.push("curl");
    }
    if !missing.is_empty() {
        problems.push(format!(
            "Packages are missing. Run: apt-get install --no-install-recommends {}",
            missing.join(" ")
        ));
    }
    let fetched = |name| layout::packages().join(name).exists();
    let complete = fetched("kubernetes") && (engine == Engine::SiteRecovery || fetched("minio"));
    if !complete && !found("micromamba").await {
        problems.push(
            "micromamba is missing. It fetches Kubernetes and MinIO from conda-forge.".into(),
        );
    }
    ensure!(
        problems.is_empty(),
        "cannot start the test bed:\n  {}",
        problems.join("\n  ")
    );
    Ok(())
}

pub struct Packages {
    /// The folder with etcd, kube-apiserver, kube-controller-manager and helm.
    pub control_plane: PathBuf,
    /// The folder with kube-scheduler, kubelet, kube-proxy and kubectl.
    pub kubernetes: PathBuf,
    /// An archive of a minimal Debian 12: the base of the bed's own images, and of earlier releases'.
    pub base: PathBuf,
    /// A node's root file system, with the kernel.
    pub node: PathBuf,
}

pub async fn fetch() -> anyhow::Result<Packages> {
    let control_plane = match std::env::var_os("KUBEBUILDER_ASSETS") {
        Some(folder) => std::path::absolute(folder)?,
        None => run(layout::repository(), "hack/kube-assets").await?.into(),
    };
    let kubernetes = format!(
        "micromamba create --yes --quiet --prefix \"$PWD/conda\" --channel conda-forge \
             kubernetes-server={KUBERNETES} kubernetes-node={KUBERNETES} kubernetes-client={KUBERNETES}
         mkdir out && cp conda/bin/{{kube-scheduler,kubelet,kube-proxy,kubectl}} out"
    );
    let base = format!("{DEBIAN} --format=tar bookworm out");
    // Installing the kernel's package would build an initramfs, which the nodes do not need.
    let node = format!(
        "{DEBIAN} --format=directory --include=containerd,crun,containernetworking-plugins,lvm2,nftables,iproute2,kmod,busybox,mount,e2fsprogs,udev,multipath-tools,thin-provisioning-tools bookworm out
         apt-get download -qq $(apt-cache depends linux-image-cloud-amd64 | awk '/Depends/ && !seen++ {{ print $2 }}')
         dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x --keep-directory-symlink -C out"
    );
    Ok(Packages {
        control_plane,
        kubernetes: once("kubernetes", "Kubernetes", &kubernetes).await?,
        base: once("base.tar", "the base image", &base).await?,
        node: once("nodes", "the nodes' system", &node).await?,
    })
}

/// What only Testudo's bed needs.
pub struct TestudoPackages {
    /// The folder with minio.
    pub minio: PathBuf,
    /// An archive of Debian with its PostgreSQL.
    pub postgresql: PathBuf,
    /// Debian's static BusyBox.
    pub busybox: PathBuf,
}

pub async fn fetch_for_testudo() -> anyhow::Result<TestudoPackages> {
    Ok(TestudoPackages {
        minio: minio().await?,
        postgresql: postgresql().await?,
        busybox: busybox().await?,
    })
}

/// An archive of Debian with its PostgreSQL.
pub async fn postgresql() -> anyhow::Result<PathBuf> {
    let postgresql = debian_with_postgresql("--format=tar");
    once("postgresql.tar", "PostgreSQL", &postgresql).await
}

/// An archive of a minimal Debian 13, which stands for `debian:trixie-slim`.
pub async fn trixie() -> anyhow::Result<PathBuf> {
    let base = format!("{DEBIAN} --format=tar trixie out");
    once("trixie.tar", "Debian 13", &base).await
}

/// An archive of Debian with the programs that VolSync's mover calls. Python runs rsync's `munge-symlinks`.
pub async fn rsync() -> anyhow::Result<PathBuf> {
    let rsync =
        format!("{DEBIAN} --format=tar --include=rsync,stunnel4,python3-minimal bookworm out");
    once("rsync.tar", "rsync and stunnel", &rsync).await
}

/// A root file system with Debian's Ceph.
pub async fn ceph() -> anyhow::Result<PathBuf> {
    let ceph = format!(
        "{DEBIAN} --format=directory --include=ceph-mon,ceph-mgr,ceph-osd,rbd-mirror bookworm out"
    );
    once("ceph", "Ceph", &ceph).await
}

/// A root file system with Debian's BIND and `dig`. Installed on this machine, the package would start a server.
pub async fn bind() -> anyhow::Result<PathBuf> {
    let bind = format!("{DEBIAN} --format=directory --include=bind9,bind9-dnsutils bookworm out");
    once("bind", "BIND", &bind).await
}

/// The root file system of the Linux guest, without a kernel.
pub async fn guest() -> anyhow::Result<PathBuf> {
    let system = debian_with_postgresql("--format=directory --include=qemu-guest-agent");
    once("guest", "the guest's system", &system).await
}

fn debian_with_postgresql(options: &str) -> String {
    // Without a first database, and without the JIT compiler, which is a third of the size.
    format!(
        r#"{DEBIAN} {options} --include=postgresql-15 --dpkgopt=force-confold \
            --essential-hook='mkdir "$1/etc/postgresql-common" && echo create_main_cluster=false >"$1/etc/postgresql-common/createcluster.conf"' \
            --customize-hook='cd "$1/usr/lib" && rm -r */libLLVM* */libz3* postgresql/15/lib/bitcode postgresql/15/lib/llvmjit*' bookworm out"#
    )
}

/// The folder with minio.
pub async fn minio() -> anyhow::Result<PathBuf> {
    let minio =
        "micromamba create --yes --quiet --prefix \"$PWD/conda\" --channel conda-forge minio-server
                 mkdir out && cp conda/bin/minio out";
    once("minio", "MinIO", minio).await
}

/// An archive of Debian with its QEMU and libvirt.
pub async fn qemu() -> anyhow::Result<PathBuf> {
    let qemu = format!(
        "{DEBIAN} --format=tar --include=qemu-system-x86,qemu-utils,libvirt-daemon,libnbd0,libcap2-bin bookworm out"
    );
    once("libvirt.tar", "QEMU", &qemu).await
}

/// Debian's static BusyBox.
pub async fn busybox() -> anyhow::Result<PathBuf> {
    let busybox = "apt-get download -qq busybox-static && dpkg-deb -x busybox-static*.deb . && mv bin/busybox out";
    once("busybox", "BusyBox", busybox).await
}

/// Runs a script that leaves its result in `out`, unless the cache has that result already.
async fn once(name: &str, what: &str, script: &str) -> anyhow::Result<PathBuf> {
    let cache = layout::packages();
    let result = cache.join(name);
    if !result.exists() {
        progress(&format!("Fetching {what} into {}, once", result.display()));
        let work = cache.join(format!("{name}.partial"));
        let remove = format!("rm -rf --one-file-system {}", quote(&work));
        run(layout::repository(), &remove).await?;
        fs::create_dir_all(&work)?;
        run(&work, script)
            .await
            .with_context(|| format!("fetching {what}"))?;
        fs::rename(work.join("out"), &result)?;
        run(&cache, &remove).await?;
    }
    Ok(result)
}
