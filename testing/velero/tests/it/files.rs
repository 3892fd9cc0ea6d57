use farshore_velero_sim::files::links;
use serde_json::json;

use crate::site::{SHOP, east};

#[tokio::test(start_paused = true)]
async fn a_restore_writes_through_hard_links_and_makes_none() {
    let east = east().await;
    let source = east.disks.of("db");
    source.write("b", "two", (east.now)());
    source.link("b", "c");
    east.backup("first", json!({})).await;
    let west = east.west().await;
    let disk = west.disks.of("db");
    disk.write("a", "old", (west.now)());
    disk.link("a", "b");
    west.restore("one", json!({})).await;
    west.start_pod(SHOP).await;
    assert_eq!(west.status("restores/one").await["phase"], "Completed");
    let tree = disk.tree();
    assert_eq!(["a", "b", "c"].map(|name| &tree[name].content), ["two"; 3]);
    assert_eq!(["a", "b", "c"].map(|name| links(&tree, name)), [2, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_leaves_out_cache_directories_and_what_kopiaignore_names() {
    let east = east().await;
    let disk = east.disks.of("db");
    let kept = [
        ".kopiaignore",
        "a",
        "b",
        "deep/.kopiaignore",
        "deep/tmp",
        "deep/top",
        "keep.log",
        "own",
        "unsigned/CACHEDIR.TAG",
    ];
    let skipped = [
        "cache/CACHEDIR.TAG",
        "cache/deep/x",
        "deep/own",
        "deep/x.log",
        "tmp/keep.log",
        "top",
        "wal/1/2/old",
    ];
    for path in kept.iter().chain(&skipped) {
        disk.write(path, "", (east.now)());
    }
    for (path, content) in [
        (
            ".kopiaignore",
            "# b\n*.log\n!keep.log\n\ntmp/\n/top\nwal/**/old\n",
        ),
        ("deep/.kopiaignore", "own"),
        (
            "cache/CACHEDIR.TAG",
            "Signature: 8a477f597d28d172789f06886806bc55\n",
        ),
    ] {
        disk.write(path, content, (east.now)());
    }
    let status = east.backup("first", json!({})).await;
    assert_eq!(
        json!([status["phase"], status["warnings"]]),
        json!(["Completed", null])
    );
    let copies = east.list("podvolumebackups").await;
    let snapshot = east
        .s3
        .snapshot(copies[0]["status"]["snapshotID"].as_str().unwrap());
    assert_eq!(Vec::from_iter(snapshot.unwrap().into_keys()), kept);
}
