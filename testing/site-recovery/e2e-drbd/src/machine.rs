//! One virtual machine: commands to its shell, and to QEMU.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::image::Image;

/// After this, what has not happened is taken to have failed. Most takes seconds, also on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(180);

/// With random addresses, QEMU would translate each program again whenever it starts. On a busy machine, the kernel would
/// replace the TSC with the emulated HPET, which is far slower.
const KERNEL_OPTIONS: &str =
    "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off norandmaps tsc=reliable";

/// Dropping it cuts its power.
pub struct Machine {
    qemu: Child,
    shell: Line,
    monitor: Line,
}

impl Machine {
    /// Boots with these files of the image's folder for disks, each with its name for serial number. The link to the peer is a
    /// pair of Unix sockets, which outlasts either machine.
    pub async fn boot(
        image: &Image,
        [name, peer]: [&str; 2],
        address: &str,
        disks: &[String],
    ) -> anyhow::Result<Self> {
        let listen = |what: &str| {
            let path = image.folder.join(format!("{name}.{what}"));
            let _ = std::fs::remove_file(&path);
            UnixListener::bind(path)
        };
        let (shell, monitor) = (listen("shell")?, listen("monitor")?);
        let host = address.rsplit('.').next().unwrap_or_default();
        // Emulated even where /dev/kvm is: nested in some hypervisors, the kernel hangs with it.
        let mut words = format!(
            "-M q35 -accel tcg -cpu qemu64,+rdrand -m 640 -nodefaults -no-user-config -display none -no-reboot \
             -serial file:{name}.console -qmp unix:{name}.monitor \
             -device virtio-serial-pci -chardev socket,id=shell,path={name}.shell -device virtserialport,chardev=shell \
             -netdev dgram,id=link,local.type=unix,local.path={name}.link,remote.type=unix,remote.path={peer}.link \
             -device virtio-net-pci,netdev=link,mac=52:54:00:00:00:{host:0>2},romfile= \
             -netdev user,id=api,ipv6=off -device virtio-net-pci,netdev=api,romfile="
        );
        for disk in disks {
            words += &format!(
                " -blockdev file,node-name={disk}-file,filename={disk},cache.no-flush=on,discard=unmap \
                 -blockdev raw,node-name={disk},file={disk}-file,discard=unmap -device virtio-blk-pci,drive={disk},serial={disk}"
            );
        }
        let mut qemu = Command::new("qemu-system-x86_64")
            .args(words.split(' '))
            .arg("-kernel")
            .arg(&image.kernel)
            .arg("-initrd")
            .arg(&image.initramfs)
            .args(["-append", &format!("{KERNEL_OPTIONS} address={address}")])
            .current_dir(&image.folder)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let (shell, monitor) = tokio::select! {
            both = async { tokio::try_join!(shell.accept(), monitor.accept()) } => both?,
            ended = qemu.wait() => bail!("QEMU has ended ({}); it takes version 7.2 or later", ended?),
        };
        let [shell, monitor] = [shell.0, monitor.0].map(|s| Line(BufReader::new(s)));
        let mut machine = Self {
            qemu,
            shell,
            monitor,
        };
        machine.control("qmp_capabilities", json!({})).await?;
        let console = || {
            std::fs::read_to_string(image.folder.join(format!("{name}.console")))
                .unwrap_or_default()
        };
        machine
            .shell
            .hear()
            .await
            .with_context(|| format!("{name} does not boot:\n{}", console()))?;
        Ok(machine)
    }

    /// Runs a line of shell, which has to succeed, and gives what it printed.
    pub async fn run(&mut self, command: &str) -> anyhow::Result<String> {
        self.shell.say(command).await?;
        let mut output = String::new();
        loop {
            let line = self
                .shell
                .hear()
                .await
                .with_context(|| format!("running `{command}`"))?;
            match line.strip_prefix("@exit ").map(str::trim) {
                Some("0") => return Ok(output.trim().into()),
                Some(code) => bail!("`{command}` ended with {code}: {output}"),
                None => output += &line,
            }
        }
    }

    /// Runs a command of QMP.
    pub async fn control(&mut self, command: &str, arguments: Value) -> anyhow::Result<()> {
        self.monitor
            .say(&json!({"execute": command, "arguments": arguments}).to_string())
            .await?;
        loop {
            let answer: Value = serde_json::from_str(&self.monitor.hear().await?)?;
            ensure!(answer["error"].is_null(), "{command}: {answer}");
            if answer.get("return").is_some() {
                return Ok(());
            }
        }
    }

    /// Has every write to a disk fail from now on, or repairs it.
    pub async fn fail_disk(&mut self, disk: &str, fails: bool) -> anyhow::Result<()> {
        let (file, faulty) = (format!("{disk}-file"), format!("{disk}-faulty"));
        if fails {
            let errors = json!([{"event": "write_aio", "iotype": "write", "errno": 5}]);
            let node = json!({"driver": "blkdebug", "node-name": faulty, "image": file, "inject-error": errors});
            self.control("blockdev-add", node).await?;
        }
        let below = if fails { &faulty } else { &file };
        let node = json!({"driver": "raw", "node-name": disk, "file": below, "discard": "unmap"});
        self.control("blockdev-reopen", json!({"options": [node]}))
            .await?;
        match fails {
            true => Ok(()),
            false => {
                self.control("blockdev-del", json!({"node-name": faulty}))
                    .await
            }
        }
    }

    pub async fn cut_power(&mut self) -> anyhow::Result<()> {
        Ok(self.qemu.kill().await?)
    }
}

struct Line(BufReader<UnixStream>);

impl Line {
    async fn say(&mut self, line: &str) -> anyhow::Result<()> {
        Ok(self.0.write_all(format!("{line}\n").as_bytes()).await?)
    }

    async fn hear(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        let length = timeout(PATIENCE, self.0.read_line(&mut line)).await??;
        ensure!(length > 0, "the machine has ended");
        Ok(line)
    }
}
