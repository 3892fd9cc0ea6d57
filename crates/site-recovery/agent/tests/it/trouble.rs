//! Refusals, hangs, missing modules, bad files and second agents.

use farshore_agent::host::{Host, Options};
use farshore_agent::kernel::{Kernel, KernelError, Owner, Volumes};
use farshore_needs::needs;
use farshore_site_recovery_core::drbd::model::Series;

use crate::node::{HELPER, Node, RES_FILE, SECRET, assert_says};

const READY: &str = "run/drbd-node-agent/ready";

#[needs(drbdadm)]
#[tokio::test]
async fn a_refusal_is_known_by_the_kernels_number() {
    for node in Node::both() {
        let host = node.up("05-connected-uptodate.a").await;
        let resource = || "r0".to_owned();
        node.refuses(
            "primary",
            11,
            "r0: State change failed: (-1) Multiple primaries not allowed by config",
        );
        assert_eq!(
            host.primary("r0", false).await,
            Err(KernelError::PeerIsPrimary {
                resource: resource()
            })
        );
        node.refuses(
            "primary",
            17,
            "r0: State change failed: (-2) Need access to UpToDate data",
        );
        assert!(matches!(
            host.primary("r0", false).await,
            Err(KernelError::NeedUpToDateData { .. })
        ));
        node.refuses(
            "primary",
            11,
            "r0: State change failed: (-10) State change was refused by peer node",
        );
        assert_says(
            host.primary("r0", false).await,
            "): r0: State change failed: (-10) State change was refused by peer node",
        );

        node.refuses("down", 11, "r0: State change failed: (-12) Device is held open by someone\nadditional info from kernel:\ndrbd10 opened by qemu (pid 702) at 2026-11-29 20:51:57.407");
        assert_eq!(
            host.down("r0").await,
            Err(KernelError::HeldOpen {
                resource: resource(),
                by: "qemu (pid 702)".into()
            })
        );
        assert!(node.path(RES_FILE).exists());

        node.refuses("attach", 10, "10: Failure: (112) Meta device too small.");
        assert_says(
            host.adjust(&node.config(0)).await,
            "(112) Meta device too small",
        );
        node.is_in("05-connected-uptodate.b");
        node.refuses(
            "outdate",
            5,
            "10: State change failed: (-16) Disk state is lower than outdated",
        );
        assert_says(host.disconnect("r0").await, "(-16)");
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_shared_secret_is_in_no_error_and_no_report() {
    for node in Node::both() {
        let host = node.up("05-connected-uptodate.a").await;
        for command in ["new-peer", "connect"] {
            node.write(&format!("on-{command}"), "echo \"cannot $*\" >&2; exit 10");
        }
        let error = host.adjust(&node.config(0)).await.unwrap_err().to_string();
        assert!(
            error.contains("cannot") && node.calls().concat().contains("sesame"),
            "{error}"
        );
        node.write(
            "on-show",
            &format!("echo '{{\n  \"shared-secret\": {SECRET:?},\n  \"a\": 1\n}}'"),
        );
        let report = host.report().await;
        assert!(report["res/r0.res"].contains("shared-secret \"***\";"));
        if node.series == Series::V9 {
            serde_json::from_str::<serde_json::Value>(&report["show.json"]).unwrap();
        }
        for text in report.values().chain([&error]) {
            assert!(!text.contains("sesame") && !text.contains("open"), "{text}");
        }
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_command_that_hangs_is_killed_with_its_children_and_holds_up_its_own_resource_alone() {
    let node = Node::with(Series::V9);
    let host = node.up("05-connected-uptodate.a").await;
    // One process that the kill must reach, and one that it cannot, as if it were stuck in the kernel.
    node.pipe("hanging");
    node.pipe("release");
    node.write(
        "on-primary",
        "sleep 3000 & setsid timeout 300 cat hanging release >&2 & wait",
    );
    let skip_to_the_deadline = async {
        node.send("hanging", "").await;
        tokio::time::pause();
        tokio::time::sleep(node.options().deadline).await;
        tokio::time::resume();
    };
    let (hung, ()) = tokio::join!(host.primary("r0", false), skip_to_the_deadline);
    assert!(
        matches!(&hung, Err(KernelError::TimedOut { command }) if command.ends_with("primary r0")),
        "{hung:?}"
    );
    assert_eq!(host.secondary("r0").await, hung);
    assert_eq!(node.verbs(), ["primary"]);
    host.create_metadata(&node.config(1), false).await.unwrap();
    // This is what ends an attach that hangs, whose drbdsetup holds the device's lock file.
    node.write("var/lock/drbd-147-10", "");
    node.write(
        "on-detach",
        "[ ! -e var/lock/drbd-147-10 ] || { echo 'lock on /var/lock/drbd-147-10 currently held by pid:9' >&2; exit 20; }",
    );
    host.detach("r0").await.unwrap();
    assert_eq!(node.calls().last().unwrap(), "drbdsetup detach 10 --force");

    node.send("release", "").await;
    let goes_on = async { while host.secondary("r0").await.is_err() {} };
    tokio::time::timeout(node.options().deadline, goes_on)
        .await
        .unwrap();
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_deadline_of_drbdadm_itself_is_a_time_out_too() {
    let node = Node::with(Series::V9);
    let host = node.up("16-split-brain-standalone.a").await;
    let file = node.read(RES_FILE);
    node.write(
        RES_FILE,
        &file.replace("cmd-timeout-short 30", "cmd-timeout-short 1"),
    );
    node.write("on-connect", "exec sleep 20");
    let hung = host.connect("r0", false).await;
    assert!(
        matches!(hung, Err(KernelError::TimedOut { .. })),
        "{hung:?}"
    );
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_module_and_its_transport_are_loaded_before_anything_is_asked() {
    let node = Node::with(Series::V9);
    std::fs::rename(node.path("proc/drbd"), node.path("version")).unwrap();
    std::fs::remove_dir_all(node.path("sys/module/drbd_transport_tcp")).unwrap();
    node.write(HELPER, "/sbin/drbdadm\n");
    node.write("on-modprobe", "[ -e installed ] || { echo 'modprobe: FATAL: Module drbd not found' >&2; exit 1; }; [ -e proc/drbd ] || mv version proc/drbd");
    let patient = Host::open(Options {
        load_module: false,
        ..node.options()
    })
    .await;
    assert_says(patient.unwrap().status().await, "agent.loadModule is false");
    assert_eq!(node.calls(), [""; 0]);
    let host = node.host().await;
    assert_says(host.status().await, "Module drbd not found. Install DRBD 9");
    assert!(matches!(host.module().await, Err(KernelError::NoModule(_))));
    assert!(!node.path(READY).exists());
    // drbdadm itself would call this a success.
    assert_says(host.down("r0").await, "is not loaded");

    node.write("installed", "");
    host.create_metadata(&node.config(0), false).await.unwrap();
    host.adjust(&node.config(0)).await.unwrap();
    let mut verbs = node.verbs();
    verbs.dedup();
    assert_eq!(verbs[..3], ["drbd", "drbd_transport_tcp", "new-resource"]);
    assert_eq!(node.read(HELPER), "/bin/true");
    assert!(node.path(READY).exists());
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_resource_is_released_without_a_module_but_not_while_it_may_be_up() {
    let node = Node::with(Series::V9);
    let host = node.up("05-connected-uptodate.a").await;
    let owner = |resource: &str, uid: &str| Owner {
        resource: resource.into(),
        uid: uid.into(),
    };
    node.refuses("status", 20, "cannot talk to the kernel");
    assert_says(host.release(&owner("r0", "u1")).await, "cannot talk");
    host.release(&owner("never-configured", "u1"))
        .await
        .unwrap();

    std::fs::remove_file(node.path("proc/drbd")).unwrap();
    node.refuses("modprobe", 1, "modprobe: FATAL: Module drbd not found");
    host.release(&owner("r0", "another")).await.unwrap();
    assert!(node.path(RES_FILE).exists());
    host.release(&owner("r0", "u1")).await.unwrap();
    assert!(!node.path(RES_FILE).exists());
    assert!(!node.path(READY).exists());
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_module_that_is_too_old_or_is_somebody_elses_is_refused() {
    let node = Node::with(Series::V9);
    node.write(HELPER, "/sbin/drbdadm\n");
    node.is_in("05-connected-uptodate.a");
    assert_says(
        node.host().await.status().await,
        "in use here with the helper /sbin/drbdadm",
    );
    node.write(HELPER, "disabled\n");
    let host = node.host().await;
    assert_eq!(host.status().await.unwrap()[0].owner, None);
    assert_eq!(node.read(HELPER), "/bin/true");
    node.write("proc/drbd", "version: 8.3.16 (api:88)\n");
    assert_says(host.status().await, "is DRBD 8.3.16; load DRBD 9");
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_bad_file_is_not_installed_and_a_broken_one_stops_no_other_resource() {
    for node in Node::both() {
        let host = node.up("05-connected-uptodate.a").await;
        let (good, mut bad) = (node.read(RES_FILE), node.config(0));
        bad.peer.address = "node-b".into();
        assert_says(host.adjust(&bad).await, "Parse error");
        assert_eq!((node.read(RES_FILE), node.calls()), (good.clone(), vec![]));

        node.write(RES_FILE, "resource {");
        host.create_metadata(&node.config(1), false).await.unwrap();
        host.adjust(&node.config(1)).await.unwrap();
        host.secondary("r0").await.unwrap();
        host.adjust(&node.config(0)).await.unwrap();
        assert_eq!(node.read(RES_FILE), good);
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_resource_that_is_up_is_not_taken_over_by_name_or_minor() {
    let node = Node::with(Series::V9);
    let host = node.up("05-connected-uptodate.a").await;
    let (mut namesake, mut neighbour) = (node.config(0), node.config(1));
    (namesake.owner, neighbour.minor) = ("a later one".into(), 10);
    assert_says(host.adjust(&namesake).await, "its name is taken");
    assert_says(host.adjust(&neighbour).await, "/dev/drbd10 is taken");
    assert_eq!(node.calls(), [""; 0]);
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_second_agent_begins_when_the_first_has_ended() {
    let node = Node::with(Series::V9);
    let first = node.host().await;
    let mut second = std::pin::pin!(node.host());
    assert!(futures::poll!(&mut second).is_pending());
    drop(first);
    second.await.status().await.unwrap();
}
