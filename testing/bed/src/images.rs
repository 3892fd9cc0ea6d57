//! Builds the product's images, and the disk that every node boots from.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, ensure};

use crate::layout::{self, Engine};
use crate::packages::{self, Packages};
use crate::peers::{self, Peers, VELERO};
use crate::shell::{progress, quote, run};
use crate::{ceph, previous, registry, release, topolvm};

/// The registry that `docs/install/` uses as its example. Nodes have the images already and never contact it.
pub const REGISTRY: &str = "registry.example:5000/dr";
pub const LAUNCHER: &str = "localhost/launcher:latest";
/// Not `latest`, which a kubelet would try to pull.
pub const LOADER: &str = "localhost/loader:1";
const PRODUCT: &str =
    "protectionzone tsr-manager workload-manager drbd-node-agent anchor plan-operator";

/// Fills the bed's `bin` folder, which is first in the `PATH` of all that runs in it.
pub fn link_programs(programs: &Path, packages: &Packages, peers: &Peers) -> anyhow::Result<()> {
    let bin = layout::state().join("bin");
    fs::create_dir_all(&bin)?;
    let mut links = vec![
        (
            &packages.control_plane,
            "etcd kube-apiserver kube-controller-manager helm",
        ),
        (&packages.kubernetes, "kube-scheduler kubectl"),
    ];
    links.extend(
        peers
            .kubevirt
            .iter()
            .map(|folder| (folder, "virt-api virt-controller")),
    );
    for (folder, names) in links {
        for name in names.split(' ') {
            ensure!(
                folder.join(name).is_file(),
                "{} has no {name}",
                folder.display()
            );
            symlink(folder.join(name), bin.join(name))?;
        }
    }
    // Copies, because a build may replace the originals while the bed runs.
    // Release 0.1.0 had no plugin.
    let plugin = Some("kubectl-dr").filter(|name| programs.join(name).exists());
    for name in ["farshore-operator", "pgctl", "tsrctl", "gather"]
        .into_iter()
        .chain(plugin)
    {
        let program = programs.join(name);
        fs::copy(&program, bin.join(name))
            .with_context(|| format!("copying {}", program.display()))?;
    }
    fs::copy(std::env::current_exe()?, bin.join("farshore-bed"))?;
    Ok(())
}

/// The lines of the image script that build the guests, the module loader, the probes of plans and an earlier release.
async fn site_recovery_images() -> anyhow::Result<String> {
    let repository = quote(layout::repository());
    let busybox = busybox_image(REGISTRY).await?;
    let previous = previous::images();
    let launcher = if layout::STORAGE.is_set() {
        let qemu = quote(&packages::qemu().await?);
        format!(
            "cp {qemu} own
            own Containerfile launcher {LAUNCHER} --build-arg LAUNCHER_BASE=qemu"
        )
    } else if layout::LIBVIRT.is_set() {
        let [qemu, peers] = [packages::qemu().await?, peers::libvirt()?].map(|path| quote(&path));
        format!(
            "cp {qemu} {peers}/{{virt-launcher{{,-monitor}},libvirt-hook-client}} own && cp {peers}/virt-{{handler,chroot}} node/usr/bin
            own Containerfile virt-launcher {LAUNCHER}"
        )
    } else {
        format!("own Containerfile launcher {LAUNCHER}")
    };
    Ok(format!(
        r#"(cd {repository} && rustc --edition 2024 -O -C strip=symbols -o "$OLDPWD/own/guest" testing/bed/src/guest/main.rs)
        as -o boot.o own/boot.s && ld -Ttext 0x7c00 -e 0x7c00 --oformat binary -o own/boot.bin boot.o
        cp own/guest node/usr/bin
        {launcher}
        own Containerfile loader {LOADER}
        {busybox}
        {previous}"#
    ))
}

/// The lines of the image script that build `localhost/trixie`, the base of the product's images, and set `$oldest_utils`.
/// LINBIT's repository is out of reach, so the peers' drbd-utils are installed as its package. Without them, Debian's are used.
async fn product_base() -> anyhow::Result<String> {
    let trixie = quote(&packages::trixie().await?);
    let (target, utils) = match peers::drbd_utils() {
        None => ("trixie", "oldest_utils=9.22".into()),
        Some(utils) => (
            "trixie-with-drbd-utils",
            format!(
                r"mkdir -p deb/{{DEBIAN,usr/sbin,var/lib/drbd}} && cp {}/* deb/usr/sbin
                printf '%s\n' 'Package: drbd-utils' 'Version: 99' 'Architecture: amd64' 'Maintainer: none' 'Description: DRBD' >deb/DEBIAN/control
                dpkg-deb --build deb own/drbd-utils.deb >/dev/null
                oldest_utils=9.28",
                quote(&utils)
            ),
        ),
    };
    Ok(format!(
        "{utils}
        cp {trixie} own && build --target {target} --tag localhost/trixie own"
    ))
}

/// The lines of the image script that build Velero and the application, and link MinIO and Velero's command.
async fn testudo_images() -> anyhow::Result<String> {
    let packages = packages::fetch_for_testudo().await?;
    let [minio, postgresql, busybox, peers] = [
        packages.minio,
        packages.postgresql,
        packages.busybox,
        peers::velero()?,
    ]
    .map(|path| quote(&path));
    let cloudnativepg = if layout::APPLICATIONS.is_set() && peers::cloudnativepg().is_ok() {
        format!(
            "cp {peers}/cloudnative-pg own
            own testudo.Containerfile cloudnative-pg $(awk '/ image: ghcr/ {{ print $2 }}' {peers}/cloudnative-pg.yaml)"
        )
    } else {
        String::new()
    };
    Ok(format!(
        "ln -s {minio}/minio {peers}/velero ../bin
        cp {postgresql} {busybox} {peers}/{{{}}} own
        own testudo.Containerfile busybox docker.io/library/busybox:1.36
        own testudo.Containerfile postgresql docker.io/library/postgres:15-bookworm
        own testudo.Containerfile velero {REGISTRY}/velero:v1.18.1
        own testudo.Containerfile velero-plugin {REGISTRY}/velero-plugin-for-aws:v1.13.2
        {cloudnativepg}",
        VELERO.join(",")
    ))
}

/// The lines of the image script that build VolSync's mover and the database.
async fn volsync_images() -> anyhow::Result<String> {
    let database = database_image().await?;
    let [rsync, peers] = [packages::rsync().await?, peers::volsync()?].map(|path| quote(&path));
    Ok(format!(
        "cp {rsync} {peers}/volsync/{{client,server}}.sh own
        {database}
        own Containerfile mover localhost/mover:1"
    ))
}

/// The line of the image script that builds PostgreSQL.
async fn database_image() -> anyhow::Result<String> {
    Ok(format!(
        "cp {} own && own testudo.Containerfile postgresql docker.io/library/postgres:15-bookworm",
        quote(&packages::postgresql().await?)
    ))
}

/// The line of the image script that builds BusyBox.
async fn busybox_image(registry: &str) -> anyhow::Result<String> {
    Ok(format!(
        "cp {} own && own testudo.Containerfile busybox {registry}/busybox:1.36",
        quote(&packages::busybox().await?)
    ))
}

/// Leaves `node.img`, `vmlinuz` and `initrd` in the bed's folder.
pub async fn build_node_disk(packages: &Packages, peers: &Peers) -> anyhow::Result<()> {
    let work = layout::state().join("build");
    fs::create_dir_all(work.join("tmp"))?;
    let repository = quote(layout::repository());
    let (base, node, kubernetes) = (
        quote(&packages.base),
        quote(&packages.node),
        quote(&packages.kubernetes),
    );
    let version = env!("CARGO_PKG_VERSION");
    let engine = Engine::current();
    let (product, others) = match engine {
        Engine::SiteRecovery if layout::REGISTRY.is_set() => ("", registry::node_settings()),
        Engine::SiteRecovery => (PRODUCT, site_recovery_images().await?),
        Engine::Testudo => ("testudo-operator", testudo_images().await?),
        Engine::Ramen if layout::VOLSYNC.is_set() => ("", volsync_images().await?),
        Engine::Ramen if layout::CEPH.is_set() => ("", database_image().await?),
        // Its one node runs only the application of an exec hook.
        Engine::Ramen => ("", busybox_image("docker.io/library").await?),
    };

    let product_image = if layout::release().exists() {
        progress("Taking the images from the release");
        release::image(&layout::release())
    } else {
        progress("Building the images from the Containerfile");
        format!(
            "version={version}
            build --target $image --tag $image --build-arg BASE=localhost/trixie --build-arg DRBD_REPOSITORY= \
                --build-arg OLDEST_DRBD_UTILS=$oldest_utils --build-context programs=programs {repository}"
        )
    };
    let product_base = product_base().await?;
    let images = format!(
        r#"export TMPDIR=$PWD/tmp BUILDAH_ISOLATION=chroot
        buildah() {{ command buildah --root "$PWD/storage" --runroot "$PWD/run" --storage-driver overlay "$@"; }}
        build() {{ buildah build --quiet --layers --pull-never "$@"; }}
        own() {{
            build --file own/$1 --target $2 --tag $3 "${{@:4}}" own
            buildah push --quiet $3 docker-archive:archives/$2:$3
        }}
        cp -r {repository}/testing/bed/files own && cp {base} own/base.tar
        mkdir -p programs archives node/usr/bin && cp ../bin/{{farshore-operator,gather}} programs
        build --target base --tag localhost/base own
        {product_base}
        for image in {product}; do
            {product_image}
            buildah push --quiet $image docker-archive:archives/$image:{REGISTRY}/$image:$version
        done
        own Containerfile pause localhost/pause:latest
        {others}"#
    );
    fs::write(work.join("images.sh"), images)?;
    // In a mount namespace, so that no mount outlives an interrupted build.
    run(&work, "unshare --mount bash -euo pipefail images.sh").await?;

    progress("Building the nodes' disk");
    let system = format!(
        "cp -a {node} root && mkdir -p root/etc/bed
        cp {kubernetes}/{{kubelet,kube-proxy}} root/usr/bin
        cp -r node/. root
        cp own/init.sh root/sbin/init && cp own/{{kubelet.yaml,topolvm.sh,virt-handler.sh}} ../pki/ca.crt root/etc/bed
        cp own/containerd.toml root/etc/containerd/config.toml
        cat /proc/sys/kernel/random/uuid | tr -d - >root/etc/machine-id
        cp root/boot/vmlinuz-* ../vmlinuz"
    );
    run(&work, &system).await?;
    if topolvm::is_used() {
        let folder = quote(&peers::topolvm()?);
        let copy = format!("cp {folder}/{{hypertopolvm,csi-node-driver-registrar}} root/usr/bin");
        run(&work, &copy).await?;
    }
    if layout::CEPH.is_set() {
        ceph::add_to_node(&work.join("root")).await?;
    }
    let kernel = run(&work, "ls root/lib/modules").await?;
    if let Some(drbd) = &peers.drbd
        && engine == Engine::SiteRecovery
    {
        let folder = quote(drbd);
        let built_for = run(&work, &format!("modinfo --field vermagic {folder}/drbd.ko")).await?;
        ensure!(
            built_for.split(' ').next() == Some(&kernel),
            "FARSHORE_PEERS: drbd/drbd.ko was built for {built_for}, and the nodes run {kernel}"
        );
        run(
            &work,
            &format!("cp -rL {folder} root/lib/modules/{kernel}/updates"),
        )
        .await?;
    }
    // Unpacking images under emulation takes minutes, so the nodes' containerd does it here, without its CRI plugin.
    let import = format!(
        r#"depmod --basedir root {kernel}
        mv archives root/archives
        echo 'disabled_plugins = ["cri"]' >root/archives/.config
        unshare --mount --net --pid --fork --kill-child bash -euo pipefail -c '
            mount --bind root root && mount -t proc proc root/proc && mount -t tmpfs tmpfs root/run
            chroot root containerd --config /archives/.config 2>containerd.log &
            for image in root/archives/*; do
                chroot root ctr --connect-timeout 2m --namespace k8s.io images import "${{image#root}}"
            done
            kill $! && wait'
        rm -r root/archives"#
    );
    run(&work, &import).await?;
    let busybox = quote(&packages::busybox().await?);
    if layout::LIBVIRT.is_set() {
        let system = quote(&packages::guest().await?);
        let disks = format!(
            "cp -a {system} guest && own/linux/disks.sh root {busybox} && mv {{root,log}}.img root/usr/share"
        );
        run(&work, &disks).await?;
    }
    run(&work, "mke2fs -q -t ext4 -d root ../node.img 8G").await?;
    run(
        &work,
        &format!("own/make-initrd.sh root {busybox} >../initrd"),
    )
    .await?;
    Ok(fs::remove_dir_all(work)?)
}
