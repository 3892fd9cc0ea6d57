//! The commands in messages, as they must be typed for a kubectl plugin.

use farshore_common::text::shell;

pub const DR: &str = "kubectl dr";

/// The words of a `pgctl` command for `kubectl dr`. There a name alone may mean several things, and `wait` follows any operation.
pub fn respell(words: &str) -> String {
    let is_bare = |name: &str| !name.starts_with('-') && !name.contains('/');
    match Vec::from_iter(words.split(' ')).as_slice() {
        ["failover", "status", name, ..] => format!("wait fr/{name}"),
        ["failover", "list", group] => format!("events pg/{group}"),
        ["failover" | "test", "list"] => "events".into(),
        ["test", "status", name, ..] => format!("wait tf/{name}"),
        ["test", "cleanup", name, ..] => format!("test tf/{name} --cleanup --wait"),
        [verb @ ("failover" | "status"), name, ..] if is_bare(name) => {
            words.replacen(&format!("{verb} "), &format!("{verb} pg/"), 1)
        }
        _ => words.into(),
    }
}

/// An operator knows neither the reader's tool nor the hub's context. With `is_dr`, its `pgctl` becomes `kubectl dr`, and a
/// kubectl command without a context gets this one. What `Hub::command` has written stays as it is.
pub fn commands_in(text: &str, context: Option<&str>, is_dr: bool) -> String {
    let text = match is_dr {
        true => text.replace("pgctl ", &format!("{DR} ")),
        false => text.to_owned(),
    };
    let (Some(context), Some((prose, commands))) = (context, text.split_once("kubectl ")) else {
        return text;
    };
    commands.split("kubectl ").fold(prose.into(), |done, rest| {
        // kubectl refuses a flag before the name of a plugin. A command of ours that begins with flags has its hub among them.
        let plugin = ["dr ", "pg "].into_iter().find(|it| rest.starts_with(*it));
        let (plugin, words) = rest.split_at(plugin.map_or(0, str::len));
        let line = words.lines().next().unwrap_or_default();
        let has_hub = match plugin {
            "" => line.starts_with("--context "),
            _ => line.starts_with("--") || line.contains(" --context "),
        };
        match has_hub {
            true => format!("{done}kubectl {rest}"),
            false => format!("{done}kubectl {plugin}--context {} {words}", shell(context)),
        }
    })
}

/// The flags that have a value, each after a space.
pub fn flags<'a>(all: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let given = |(flag, value): (&str, Option<&str>)| Some(format!(" {flag} {}", shell(value?)));
    all.into_iter().filter_map(given).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_of_pgctl_names_the_kind_and_waits_with_wait() {
        for (pgctl, dr) in [
            ("failover status shop-1 --wait", "wait fr/shop-1"),
            ("test status shop-2 --wait", "wait tf/shop-2"),
            ("failover shop --to west", "failover pg/shop --to west"),
            ("status shop --watch", "status pg/shop --watch"),
            ("status --watch", "status --watch"),
            ("failover di/shop", "failover di/shop"),
            ("failover --from east", "failover --from east"),
            ("vm list", "vm list"),
        ] {
            assert_eq!(respell(pgctl), dr);
        }
    }

    #[test]
    fn no_flag_comes_before_the_name_of_a_plugin() {
        let text = "Run: kubectl get pz, kubectl dr --context hub status, or pgctl zone list";
        let once = commands_in(text, Some("hub"), true);
        assert_eq!(
            once,
            "Run: kubectl --context hub get pz, kubectl dr --context hub status, or kubectl dr --context hub zone list"
        );
        assert_eq!(commands_in(&once, Some("hub"), true), once);
        assert_eq!(commands_in(text, None, false), text);
        let own = "Run: kubectl dr recover --context SITE --from SITE";
        assert_eq!(commands_in(own, Some("hub"), true), own);
    }
}
