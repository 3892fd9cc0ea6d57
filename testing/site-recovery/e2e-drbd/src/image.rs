//! What a node boots from: Debian's kernel, and an initramfs with busybox, DRBD's tools, nftables and the agent.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

const PACKAGES: &str = "qemu-system-x86 busybox-static cpio kmod drbd-utils nftables binutils";
const KERNEL_PACKAGE: &str = "linux-image-cloud-amd64";
/// Programs of this machine that a node gets, at the same place.
const TOOLS: [&str; 7] = [
    "/bin/busybox",
    "/sbin/drbdadm",
    "/sbin/drbdsetup",
    "/sbin/drbdmeta",
    "/lib/drbd/drbdadm-84",
    "/lib/drbd/drbdsetup-84",
    "/usr/sbin/nft",
];
const LOADER_CACHE: &str = "/etc/ld.so.cache";
const MODULES: &str = "virtio_pci virtio_blk virtio_net virtio_console drbd nf_tables xxhash_generic tls gcm ctr ghash_generic";

/// A folder that is removed when this is dropped. The crate `tempfile` turns on a feature of what kube uses, and so
/// would have everything compiled once more.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn within(parent: &Path) -> anyhow::Result<Self> {
        let path = parent.join(format!("farshore-e2e-drbd-{}", std::process::id()));
        fs::DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .with_context(|| format!("making {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

pub struct Image {
    /// Has this and everything else of the run.
    pub folder: PathBuf,
    pub kernel: PathBuf,
    pub initramfs: PathBuf,
    /// Whether it has the modules of DRBD 9. Those for the benchmark are in the folder `/peers`.
    pub has_drbd_9: bool,
    /// Whether the folder `/tls` has `drbd-utils` and `tlshd`.
    pub has_tls: bool,
}

impl Image {
    /// With DRBD 9 in place of the kernel's own, if `FARSHORE_PEERS` has it.
    pub fn with_agent(folder: &Path, agent: &Path) -> anyhow::Result<Self> {
        Self::build(folder, (agent, "drbd-node-agent"), true)
    }

    /// With fio in place of the agent, and with DRBD 9 if `FARSHORE_PEERS` has it.
    pub fn for_benchmark(folder: &Path) -> anyhow::Result<Self> {
        let fio =
            shell(folder, "command -v fio").context("fio is missing. Run: apt-get install fio")?;
        Self::build(folder, (Path::new(&fio), "bin/fio"), false)
    }

    /// `program` is a file, and its place in the image. With `prefers_9`, modprobe finds DRBD 9 first.
    fn build(folder: &Path, program: (&Path, &str), prefers_9: bool) -> anyhow::Result<Self> {
        for program in ["qemu-system-x86_64", "cpio", "depmod", "strip"]
            .iter()
            .chain(&TOOLS)
        {
            let found = shell(folder, &format!("command -v {program}")).is_ok();
            ensure!(
                found,
                "{program} is missing. On Debian for x86_64: apt-get install --no-install-recommends {PACKAGES}"
            );
        }
        let kernel = kernel()?;
        let version = shell(&kernel, "ls lib/modules")?;
        let root = folder.join("root");
        for empty in [
            "proc",
            "sys",
            "dev",
            "tmp",
            "etc",
            "var/lock",
            "var/run/drbd",
            "var/lib/drbd",
        ] {
            fs::create_dir_all(root.join(empty))?;
        }
        add_programs(&root, program)?;
        let has_drbd_9 = add_drbd_9(&root, &version)?;
        if has_drbd_9 && prefers_9 {
            let updates = format!("lib/modules/{version}/updates");
            shell(
                &root,
                &format!("mkdir -p {updates} && mv peers/* {updates}"),
            )?;
        }
        let has_tls = has_drbd_9 && add_tls(&root)?;
        add_modules(&root, &kernel, &version)?;
        fs::write(root.join("init"), include_str!("init.sh"))?;
        fs::set_permissions(root.join("init"), fs::Permissions::from_mode(0o755))?;
        shell(
            &root,
            "find . | cpio --quiet -o -H newc -R 0:0 >../initramfs",
        )?;
        Ok(Self {
            folder: folder.into(),
            kernel: kernel.join(format!("boot/vmlinuz-{version}")),
            initramfs: folder.join("initramfs"),
            has_drbd_9,
            has_tls,
        })
    }
}

fn add_programs(root: &Path, (program, place): (&Path, &str)) -> anyhow::Result<()> {
    copy(program, root, place)?;
    shell(root, &format!("strip {place}"))?;
    // ldd fails for a static program.
    let needed = shell(root, &format!("ldd ./{place} {} || true", TOOLS.join(" ")))?;
    let libraries = needed
        .split_whitespace()
        .filter(|w| w.starts_with('/') && !w.ends_with(':'));
    for file in libraries.chain(TOOLS) {
        copy(Path::new(file), root, file)?;
    }
    // A compiler that is not Debian's brings libraries that the loader finds only by its cache.
    copy(Path::new(LOADER_CACHE), root, LOADER_CACHE)?;
    for applet in shell(root, "/bin/busybox --list")?
        .lines()
        .filter(|a| *a != "busybox")
    {
        symlink("busybox", root.join("bin").join(applet))?;
    }
    // Where the kernel looks for it.
    Ok(symlink("/bin/busybox", root.join("sbin/modprobe"))?)
}

/// Copies DRBD 9 from `FARSHORE_PEERS` to `/peers`, and returns whether it is there.
fn add_drbd_9(root: &Path, version: &str) -> anyhow::Result<bool> {
    let peers = std::env::var_os("FARSHORE_PEERS").map(|peers| Path::new(&peers).join("drbd"));
    for module in peers.iter().flat_map(fs::read_dir).flatten() {
        let module = module?;
        let place = format!("peers/{}", module.file_name().display());
        copy(&module.path(), root, &place)?;
    }
    if !root.join("peers/drbd.ko").exists() {
        return Ok(false);
    }
    let built_for = shell(root, "modinfo --field vermagic peers/drbd.ko")?;
    ensure!(
        built_for.split(' ').next() == Some(version),
        "FARSHORE_PEERS: drbd/drbd.ko was built for {built_for}, and the nodes run {version}"
    );
    Ok(true)
}

/// Copies newer drbd-utils and the root folder of `tlshd` from `FARSHORE_PEERS` to `/tls`, and returns whether they are there.
fn add_tls(root: &Path) -> anyhow::Result<bool> {
    let peers = PathBuf::from(std::env::var_os("FARSHORE_PEERS").unwrap_or_default());
    if !["drbd-utils", "tlshd"]
        .iter()
        .all(|it| peers.join(it).exists())
    {
        return Ok(false);
    }
    let peers = fs::canonicalize(peers)?;
    let peers = peers.display();
    shell(
        root,
        &format!("mkdir tls && cp -RH '{peers}/drbd-utils' '{peers}/tlshd' tls"),
    )?;
    for library in shell(root, "ldd tls/drbd-utils/* | grep -o ' /[^ ]*'")?.split_whitespace() {
        copy(Path::new(library), root, library)?;
    }
    Ok(true)
}

fn add_modules(root: &Path, kernel: &Path, version: &str) -> anyhow::Result<()> {
    let needed = shell(
        kernel,
        &format!("modprobe -d . -S {version} --show-depends -a {MODULES}"),
    )?;
    let modules = needed
        .split_whitespace()
        .filter_map(|word| Some(&word[word.rfind("lib/modules/")?..]));
    let lists = ["builtin", "order"].map(|list| format!("lib/modules/{version}/modules.{list}"));
    for file in modules.chain(lists.iter().map(String::as_str)) {
        copy(&kernel.join(file), root, file)?;
    }
    shell(root, &format!("depmod -b . {version}")).map(drop)
}

/// The folder of the unpacked kernel package, fetched once. Nothing is installed.
fn kernel() -> anyhow::Result<PathBuf> {
    let home = std::env::home_dir().map(|home| home.join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or(home);
    let cache = cache
        .context("there is no folder for caches; set XDG_CACHE_HOME")?
        .join("farshore");
    let kernel = cache.join("drbd-kernel");
    if !kernel.exists() {
        println!("Fetching {KERNEL_PACKAGE} into {}, once", kernel.display());
        fs::create_dir_all(&cache)?;
        let work = Scratch::within(&cache)?;
        // The name of the package with the files changes with each update.
        let fetch = format!(
            "apt-get download $(apt-cache depends {KERNEL_PACKAGE} | awk '/Depends/ {{ print $2; exit }}')"
        );
        shell(&work.0, &fetch).with_context(|| format!("the kernel package {KERNEL_PACKAGE} is missing. It takes Debian 12, after `apt-get update`"))?;
        shell(
            &work.0,
            "dpkg-deb -x *.deb k && depmod -b k $(ls k/lib/modules)",
        )?;
        fs::rename(work.0.join("k"), &kernel)?;
    }
    Ok(kernel)
}

fn copy(file: &Path, root: &Path, place: &str) -> anyhow::Result<()> {
    let place = root.join(place.trim_start_matches('/'));
    fs::create_dir_all(place.parent().unwrap_or(root))?;
    fs::copy(file, place)
        .map(drop)
        .with_context(|| format!("copying {}", file.display()))
}

fn shell(folder: &Path, line: &str) -> anyhow::Result<String> {
    let script = format!("PATH=$PATH:/usr/sbin:/sbin; {line}");
    let ran = Command::new("sh")
        .args(["-c", &script])
        .current_dir(folder)
        .output()?;
    ensure!(
        ran.status.success(),
        "`{line}` failed: {}",
        String::from_utf8_lossy(&ran.stderr)
    );
    Ok(String::from_utf8_lossy(&ran.stdout).trim().into())
}
