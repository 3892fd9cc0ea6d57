//! kubectl's flags that say where to look.

use farshore_site_recovery_api::names;
use farshore_workloads::fleet::check_selector;

use super::object::Object;
use crate::cluster::{Access, name};
use crate::commands::options::GlobalOptions;
use crate::output::Format;

#[derive(Clone, clap::Args)]
pub struct Scope {
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        default_value = "table",
        value_name = "FORMAT",
        display_order = 100
    )]
    pub output: Format,
    /// Only this namespace: of the objects on the hub, or of what they protect
    #[arg(short, long, global = true, value_parser = name, help_heading = "Connection")]
    namespace: Option<String>,
    /// All namespaces; this is the default, and overrides -n
    #[arg(short = 'A', long, global = true, help_heading = "Connection")]
    all_namespaces: bool,
    /// Only this zone of Site Recovery
    #[arg(short, long, global = true, value_parser = name, help_heading = "Connection")]
    pub zone: Option<String>,
}

#[derive(Clone, Default, clap::Args)]
pub struct Selector {
    /// Select by the labels of the objects on the hub, such as tier=1
    #[arg(short = 'l', long, value_name = "SELECTOR", value_parser = selector)]
    pub selector: Option<String>,
}

/// An unset variable in a script must not select everything.
fn selector(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Err("the selector is empty".into());
    }
    check_selector(text)?;
    Ok(text.into())
}

impl Scope {
    /// For a command that has none of these flags.
    pub fn everything() -> Self {
        Self {
            output: Format::Table,
            namespace: None,
            all_namespaces: true,
            zone: None,
        }
    }

    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref().filter(|_| !self.all_namespaces)
    }

    /// Whether `-n` and `--zone` let an object through.
    pub fn has(&self, object: &Object) -> bool {
        let zone = self.zone.as_deref().map(names::zone_namespace);
        zone.is_none_or(|zone| zone == object.namespace)
            && self.namespace().is_none_or(|n| object.is_in(n))
    }

    /// The same flags for `pgctl`'s code.
    pub fn globals(&self, access: &Access) -> GlobalOptions {
        GlobalOptions {
            output: self.output,
            zone: self.zone.clone(),
            namespace: self.namespace().map(Into::into),
            hub: None,
            access: access.clone(),
            config: None,
            is_dr: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_that_is_empty_or_too_long_for_a_request_is_bad_input() {
        assert!(selector(&"a".repeat(4096)).is_ok());
        for text in [" ".into(), "a".repeat(4097)] {
            assert!(selector(&text).is_err());
        }
    }
}
