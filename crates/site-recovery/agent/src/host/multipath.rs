//! Whether the node maps the partitions of a multipath device. It follows `select_skip_kpartx` of multipath-tools 0.9.
//!
//! multipathd does not take DRBD or loop devices: its built-in blacklist admits only `sd`, `dasd` and `nvme`.

use std::collections::BTreeMap;
use std::path::Path;

use super::devices::{BLOCK, attribute, entries};
use super::settings;

/// The sections that can have the setting, the weakest first.
const PRECEDENCE: [&str; 4] = ["defaults", "device", "overrides", "multipath"];

/// A section's name and values.
type Section<'a> = (&'a str, BTreeMap<&'a str, &'a str>);

/// `name` is the kernel's name of the multipath device.
pub(super) fn maps_partitions(root: &Path, name: &str, wwid: &str) -> Result<bool, String> {
    let mut texts = Vec::from_iter(settings::read(root, "multipath.conf")?);
    for file in entries(&root.join(settings::ETC).join("multipath/conf.d")) {
        if file.ends_with(".conf") {
            texts.extend(settings::read(root, &format!("multipath/conf.d/{file}"))?);
        }
    }
    let mut all = Vec::from_iter(texts.iter().map(String::as_str).flat_map(sections));
    all.sort_by_key(|(section, _)| PRECEDENCE.iter().position(|s| s == section));
    let path = entries(&root.join(BLOCK).join(name).join("slaves"))
        .pop()
        .unwrap_or_default();
    for (_, values) in all.iter().rev() {
        let Some(skips) = values.get("skip_kpartx") else {
            continue;
        };
        let mut applies = values.get("wwid").is_none_or(|own| *own == wwid);
        for (key, file) in [
            ("vendor", "device/vendor"),
            ("product", "device/model"),
            ("revision", "device/rev"),
        ] {
            if let Some(pattern) = values.get(key) {
                let nvme = (key == "vendor" && path.starts_with("nvme")).then(|| "NVME".to_owned());
                let own = nvme.or_else(|| attribute(root, &path, file));
                applies &= settings::pattern(pattern)?.is_match(&own.unwrap_or_default());
            }
        }
        if applies {
            return Ok(!matches!(*skips, "yes" | "1"));
        }
    }
    Ok(true)
}

fn sections(text: &str) -> Vec<Section<'_>> {
    let (mut open, mut closed) = (Vec::<Section>::new(), Vec::new());
    for line in text.lines().map(settings::tokens) {
        match line[..] {
            ["}", ..] => closed.extend(open.pop()),
            [name, "{", ..] => open.push((name, BTreeMap::new())),
            [key, value, ..] => {
                if let Some((_, values)) = open.last_mut() {
                    values.insert(key, value);
                }
            }
            _ => {}
        }
    }
    closed
}
