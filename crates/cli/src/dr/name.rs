//! A name on the command line: `NAME`, `KIND/NAME`, `NAMESPACE/NAME` or `KIND/NAMESPACE/NAME`.

use std::fmt;
use std::str::FromStr;

use super::object::{Kind, Object};
use crate::cluster::name;

#[derive(Clone, Debug, PartialEq)]
pub struct Name {
    pub kind: Option<Kind>,
    pub namespace: Option<String>,
    pub name: String,
    /// Whether it was typed as `pr/NAME`, which is the name of a ProtectionRequest and never that of another request's VM.
    is_request: bool,
}

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = Vec::from_iter(text.split('/'));
        let kind = Kind::parse(parts[0]).filter(|_| parts.len() > 1);
        let (namespace, last) = match &parts[usize::from(kind.is_some())..] {
            [last] => (None, last),
            [namespace, last] => (Some(name(namespace)?), last),
            _ => {
                return Err("expected NAME, KIND/NAME or KIND/NAMESPACE/NAME, with a kind of pg, vm, di, dg, drpc or plan".into());
            }
        };
        let word = parts[0].to_lowercase();
        Ok(Self {
            is_request: kind == Some(Kind::ProtectionRequest)
                && namespace.is_none()
                && word.starts_with("pr"),
            kind,
            namespace,
            name: name(last)?,
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [self.kind.map(Kind::short), self.namespace.as_deref()];
        for part in parts.into_iter().flatten() {
            write!(f, "{part}/")?;
        }
        f.write_str(&self.name)
    }
}

impl Name {
    /// A VM also goes by its namespace and name on the sites.
    pub fn matches(&self, object: &Object) -> bool {
        let is = |namespace: &String, name: &String| {
            *name == self.name && self.namespace.as_ref().is_none_or(|own| own == namespace)
        };
        let is_vm = !self.is_request && object.vm.as_ref().is_some_and(|vm| is(&vm.0, &vm.1));
        self.kind.is_none_or(|kind| kind == object.kind)
            && (is_vm || is(&object.namespace, &object.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_request_does_not_match_a_vm_of_that_name_in_another_namespace() {
        let mut all = super::super::fixtures::group("shop", 2);
        all[4]["spec"]["vmName"] = "vm-0".into();
        all[4]["spec"]["vmNamespace"] = "wiki".into();
        let inventory = super::super::fixtures::inventory(&all);
        let find = |typed: &str| inventory.find(&typed.parse().unwrap()).ok();
        assert_eq!(find("pr/vm-0").unwrap().reference, "vm/shop/vm-0");
        assert!(find("vm/vm-0").is_none());
    }

    #[test]
    fn a_first_part_that_is_no_kind_is_a_namespace() {
        for (typed, read) in [
            ("plan", "plan"),
            ("ProtectionGroup/shop", "pg/shop"),
            ("shop/db01", "shop/db01"),
            ("virtualmachine.kubevirt.io/pg/db01", "vm/pg/db01"),
        ] {
            assert_eq!(typed.parse::<Name>().unwrap().to_string(), read);
        }
        for wrong in ["", "pg/", "a/b/c", "pg/a/b/c", "pg/../x", "Shop"] {
            assert!(wrong.parse::<Name>().is_err(), "{wrong}");
        }
    }
}
