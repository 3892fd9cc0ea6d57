//! Which devices the node's LVM scans. It follows `lib/filters/filter-regex.c` of LVM 2.03.

use std::collections::BTreeMap;
use std::path::Path;

use regex::Regex;

use super::settings;

/// The settings of an LVM that has no devices file.
pub(super) struct Lvm {
    /// Whether it looks for physical volumes in logical volumes.
    pub scans_lvs: bool,
    /// Whether it activates any volume group that it finds, and not only listed ones.
    pub activates: bool,
    /// `global_filter` and `filter`: each pattern, with whether it accepts.
    filters: [Vec<(bool, Regex)>; 2],
}

impl Lvm {
    /// None if the node has no LVM, or a devices file limits it to known devices.
    pub(super) fn read(root: &Path) -> Result<Option<Self>, String> {
        let Some(main) = settings::read(root, "lvm/lvm.conf")? else {
            return Ok(None);
        };
        let local = settings::read(root, "lvm/lvmlocal.conf")?.unwrap_or_default();
        let mut values = parse(&main);
        values.extend(parse(&local));
        let value = |key: &str| values.get(key)?.first().copied();
        let is_on = |key: &str| value(key).map(|v| !["0", "n", "no", "off", "false"].contains(&v));
        let file = value("devicesfile").unwrap_or("system.devices");
        // The default is compiled in. LVM creates no such file while it is off.
        if is_on("use_devicesfile") != Some(false)
            && !file.is_empty()
            && settings::read(root, &format!("lvm/devices/{file}"))?.is_some()
        {
            return Ok(None);
        }
        let filter = |key: &str| {
            let rules = values.get(key).into_iter().flatten();
            rules.copied().map(rule).collect::<Result<Vec<_>, _>>()
        };
        Ok(Some(Self {
            scans_lvs: is_on("scan_lvs") == Some(true),
            activates: !values.contains_key("auto_activation_volume_list")
                && !values.contains_key("volume_list"),
            filters: [filter("global_filter")?, filter("filter")?],
        }))
    }

    /// Whether it scans a device with these names. The first pattern that matches a name decides for that name. One accepted
    /// name is enough, and a device that matches nothing is accepted.
    pub(super) fn scans(&self, names: &[String]) -> bool {
        // udev adds this name as soon as the device has a label.
        let labelled = ["/dev/disk/by-id/lvm-pv-uuid-guest"];
        self.filters.iter().all(|filter| {
            let verdict = |name: &str| Some(filter.iter().find(|(_, p)| p.is_match(name))?.0);
            let names = names.iter().map(String::as_str).chain(labelled);
            names.filter_map(verdict).max().unwrap_or(true)
        })
    }
}

/// The last value of each key. Those that matter here occur in one section only.
fn parse(text: &str) -> BTreeMap<&str, Vec<&str>> {
    let tokens = Vec::from_iter(text.lines().flat_map(settings::tokens));
    let mut values = BTreeMap::new();
    for at in 0..tokens.len() {
        let (key, value) = match tokens[at..] {
            [key, "=", "[", ref rest @ ..] => {
                let list = rest.iter().copied().take_while(|t| *t != "]");
                (key, Vec::from_iter(list.filter(|t| *t != ",")))
            }
            [key, "=", value, ..] => (key, vec![value]),
            _ => continue,
        };
        values.insert(key.rsplit('/').next().unwrap_or(key), value);
    }
    values
}

/// `a|pattern|` or `r|pattern|`, with any delimiter.
fn rule(text: &str) -> Result<(bool, Regex), String> {
    let inner = text
        .get(2..text.len().saturating_sub(1))
        .filter(|_| text.starts_with(['a', 'r']));
    let inner = inner.ok_or_else(|| format!("the LVM filter {text:?} is invalid"))?;
    Ok((
        text.starts_with('a'),
        settings::pattern(&inner.replace(r"\\", r"\"))?,
    ))
}
