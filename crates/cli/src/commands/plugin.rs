//! The commands in messages, as they must be typed for a kubectl plugin.

use farshore_common::text::shell;

pub const DR: &str = "kubectl dr";

/// An operator does not know the hub's context, so a kubectl command without a context gets this one. What `Hub::command` has
/// written stays as it is.
pub fn with_context(text: &str, context: Option<&str>) -> String {
    let (Some(context), Some((prose, commands))) = (context, text.split_once("kubectl ")) else {
        return text.into();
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
    fn no_flag_comes_before_the_name_of_a_plugin() {
        let text = "Run: kubectl get pz, kubectl dr --context hub status, or kubectl dr zone list";
        let once = with_context(text, Some("hub"));
        assert_eq!(
            once,
            "Run: kubectl --context hub get pz, kubectl dr --context hub status, or kubectl dr --context hub zone list"
        );
        assert_eq!(with_context(&once, Some("hub")), once);
        assert_eq!(with_context(text, None), text);
        let own = "Run: kubectl dr recover --context SITE --from SITE";
        assert_eq!(with_context(own, Some("hub")), own);
    }
}
