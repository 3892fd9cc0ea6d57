//! A node: one virtual machine under QEMU.

use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::layout::{self, GATEWAY, Node};
use crate::{daemons, shell};

pub async fn create_disks(node: Node) -> anyhow::Result<()> {
    let host = node.hostname();
    let script = format!(
        "cp --sparse=always ../node.img {host}.root && truncate --size 16G {host}.data {host}.wide && truncate --size 32M {host}.lun"
    );
    shell::run(&node.cluster.folder(), &script).await.map(drop)
}

pub fn power_on(node: Node) -> anyhow::Result<()> {
    let host = node.hostname();
    let tsc = tsc_khz()?;
    // With random addresses, QEMU would translate each program again whenever it starts. On a busy machine, the kernel
    // would replace the TSC with the emulated HPET, and an idle kubelet would then take a whole core.
    let kernel = format!(
        "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off norandmaps
         apparmor=0 audit=0 ipv6.disable=1 init_on_alloc=0 nowatchdog tsc=reliable tsc_early_khz={tsc} net.ifnames=0 scsi_mod.scan=sync
         ROOT=/dev/vdb NODE={} HOST={host} ADDRESS={} GATEWAY={GATEWAY} PODS={} SERVER={} TOKEN={host}",
        node.name(),
        node.address(),
        node.pod_range(),
        node.cluster.address(),
    );
    // A disk with sectors of 4 KiB, and a LUN with two paths.
    let storage = if layout::STORAGE.is_set() {
        let paths = ["a", "b"].map(|path| {
            format!(
                "-drive file={host}.lun,id={path},if=none,format=raw,cache=unsafe,file.locking=off
             -device scsi-hd,drive={path},wwn=0x5000000000000001"
            )
        });
        format!(
            "-drive file={host}.wide,id=wide,if=none,format=raw,cache=unsafe
             -device virtio-blk-pci,drive=wide,logical_block_size=4096,physical_block_size=4096 -device virtio-scsi-pci {}",
            paths.join(" ")
        )
    } else {
        String::new()
    };
    // QEMU emulates AMD's virtualization, so a node can offer KVM on a machine that has none.
    let kvm = if layout::LIBVIRT.is_set() {
        ",vendor=AuthenticAMD,+svm,+npt"
    } else {
        ""
    };
    // Emulated even where /dev/kvm exists: nested in some hypervisors, the kernel hangs with it. What a guest has sent
    // to a disk survives QEMU's death in this machine's cache.
    let qemu = format!(
        "qemu-system-x86_64 -M q35 -accel tcg -cpu Westmere,+rdrand{kvm} -m 4096 -nodefaults -no-user-config -display none
         -no-reboot -serial stdio -kernel ../vmlinuz -initrd ../initrd -append '{kernel}'
         -drive file={host}.data,id=data,if=none,format=raw,cache=unsafe -device virtio-blk-pci,drive=data
         -drive file={host}.root,id=root,if=none,format=raw,cache=unsafe -device virtio-blk-pci,drive=root {storage}
         -netdev tap,id=net,ifname={host},script=no,downscript=no
         -device virtio-net-pci,netdev=net,mac=52:54:00:00:{:02}:{:02},romfile=",
        node.cluster as u8, node.number,
    );
    daemons::start(node.cluster, &host, &qemu)
}

/// The rate of this machine's time stamp counter, which QEMU passes on. A node that measured it on a busy machine could
/// get a clock that runs many times too fast.
fn tsc_khz() -> anyhow::Result<f64> {
    let processors = std::fs::read_to_string("/proc/cpuinfo")?;
    let mut lines = processors.lines();
    let bogomips = lines.find_map(|line| line.strip_prefix("bogomips")?.split(':').nth(1));
    let bogomips: f64 = bogomips
        .context("/proc/cpuinfo has no bogomips")?
        .trim()
        .parse()?;
    // On x86, that is twice the counter's rate in MHz.
    Ok((bogomips * 500.0).round())
}

pub async fn power_off(node: Node) -> anyhow::Result<()> {
    daemons::kill(node.cluster, &node.hostname()).await
}

/// Runs a script as root on the node and returns what it printed.
pub async fn run(node: Node, script: &str) -> anyhow::Result<String> {
    let exchange = async {
        let mut stream = TcpStream::connect((node.address(), 2222)).await?;
        let framed = format!("({script}\n) </dev/null 2>&1; printf '\\n%s' $?; exit\n");
        stream.write_all(framed.as_bytes()).await?;
        let mut output = Vec::new();
        stream.read_to_end(&mut output).await?;
        anyhow::Ok(String::from_utf8_lossy(&output).into_owned())
    };
    let on = || format!("running `{script}` on {}", node.hostname());
    let output = timeout(Duration::from_secs(180), exchange)
        .await
        .with_context(on)?
        .with_context(on)?;
    let (output, code) = output.rsplit_once('\n').with_context(on)?;
    ensure!(
        code == "0",
        "{} failed with exit code {code}: {output}",
        on()
    );
    Ok(output.trim().into())
}
