//! Completion through kubectl, which runs `kubectl_complete-dr` with the words that were typed. The last is the one to complete.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use clap::{Arg, Command};

use super::context::Context;
use super::inventory::Inventory;
use super::object::{Kind, Object};
use super::scope::{Scope, Selector};
use crate::cluster::Access;
use crate::output;

/// A shell must not hang on an unreachable hub.
const TIMEOUT: Duration = Duration::from_secs(3);
/// kubectl's last line for "offer no file names".
const NO_FILES: &str = ":4";

/// What may come next.
#[derive(Debug, PartialEq)]
enum Expected {
    Words(Vec<String>),
    Names,
    /// Site Recovery's groups or VMs, as the commands of pgctl name them.
    Groups,
    Vms,
    Clusters,
    Namespaces,
    Contexts,
    Files,
}

pub async fn run(command: Command, arguments: &[OsString]) -> anyhow::Result<()> {
    let words = Vec::from_iter(
        arguments
            .iter()
            .map(|word| word.to_str().unwrap_or_default()),
    );
    let (partial, before) = words.split_last().unwrap_or((&"", &[]));
    let access = Access {
        kubeconfig: value_of(before, "--kubeconfig").map(Into::into),
        context: value_of(before, "--context").map(Into::into),
    };
    let all = match expected(command, before, partial) {
        Expected::Files => return output::print(":0"),
        Expected::Words(words) => words,
        Expected::Contexts => {
            let contexts = access.file().map(|file| file.contexts).unwrap_or_default();
            contexts.into_iter().map(|context| context.name).collect()
        }
        of_hub => {
            let read = tokio::time::timeout(TIMEOUT, read(&access)).await;
            let inventory = read.ok().and_then(Result::ok);
            inventory
                .map(|inventory| candidates(&inventory, &of_hub, partial))
                .unwrap_or_default()
        }
    };
    let matching = BTreeSet::from_iter(all.iter().filter(|word| word.starts_with(partial)));
    let lines = matching.into_iter().map(String::as_str).chain([NO_FILES]);
    output::print(&Vec::from_iter(lines).join("\n"))
}

async fn read(access: &Access) -> anyhow::Result<Inventory> {
    let cx = Context::new(access, &Scope::everything(), &Selector::default()).await?;
    cx.poll().await
}

fn value_of<'a>(words: &[&'a str], flag: &str) -> Option<&'a str> {
    let apart = words
        .windows(2)
        .find(|pair| pair[0] == flag)
        .map(|pair| pair[1]);
    apart.or(words
        .iter()
        .find_map(|word| word.strip_prefix(flag)?.strip_prefix('=')))
}

fn expected(mut command: Command, before: &[&str], partial: &str) -> Expected {
    command.build();
    let (mut current, mut open) = (&command, None::<&Arg>);
    for word in before {
        let is_it = |arg: &&Arg| {
            arg.get_long()
                .is_some_and(|long| *word == format!("--{long}"))
                || arg
                    .get_short()
                    .is_some_and(|short| *word == format!("-{short}"))
        };
        if open.take().is_none() {
            open = current
                .get_arguments()
                .find(is_it)
                .filter(|arg| arg.get_action().takes_values());
            current = current.find_subcommand(word).unwrap_or(current);
        }
    }
    if open.is_none() && partial.starts_with('-') {
        let flags = current.get_arguments().filter(|arg| !arg.is_hide_set());
        return Expected::Words(
            flags
                .filter_map(|arg| Some(format!("--{}", arg.get_long()?)))
                .collect(),
        );
    }
    let Some(arg) = open.or(current.get_positionals().next()) else {
        let verbs = current.get_subcommands().filter(|verb| !verb.is_hide_set());
        return Expected::Words(verbs.map(|verb| verb.get_name().into()).collect());
    };
    // The commands of pgctl take plain names.
    let is_own_verb = current
        .get_arguments()
        .any(|arg| arg.get_id() == "selector")
        || [
            "unprotect",
            "failback",
            "test",
            "points",
            "restore",
            "explain",
        ]
        .contains(&current.get_name());
    let value = arg.get_value_names().and_then(<[_]>::first);
    match (arg.get_id().as_str(), value.map(|name| name.as_str())) {
        ("context", _) => Expected::Contexts,
        ("namespace", _) => Expected::Namespaces,
        (_, Some("CLUSTER")) => Expected::Clusters,
        ("group", _) => Expected::Groups,
        (_, Some("WORKLOAD")) => Expected::Names,
        ("vm", _) | (_, Some("VM")) => Expected::Vms,
        (_, Some("DIR" | "FILE" | "KUBECONFIG")) => Expected::Files,
        (_, Some("NAME")) if arg.is_positional() && is_own_verb => Expected::Names,
        _ => Expected::Words(
            arg.get_possible_values()
                .iter()
                .map(|v| v.get_name().into())
                .collect(),
        ),
    }
}

fn candidates(inventory: &Inventory, expected: &Expected, partial: &str) -> Vec<String> {
    let objects = inventory.all().iter().filter(|object| !object.ended);
    match expected {
        Expected::Clusters => {
            let sites = inventory.board.pairs.iter().flat_map(|pair| &pair.sites);
            sites.map(|site| site.name.clone()).collect()
        }
        Expected::Namespaces => {
            let namespaces =
                objects.flat_map(|o| o.protected_namespaces.iter().chain([&o.namespace]));
            namespaces.cloned().collect()
        }
        Expected::Groups => {
            let groups = objects.filter(|object| object.kind == Kind::ProtectionGroup);
            groups.map(|group| group.name.clone()).collect()
        }
        Expected::Vms => {
            let vms = objects.filter_map(|object| object.vm.as_ref());
            vms.map(|(namespace, name)| format!("{namespace}/{name}"))
                .collect()
        }
        // A name alone is offered where the word begins no kind.
        _ if objects.clone().any(|it| it.reference.starts_with(partial)) => {
            objects.map(|object| object.reference.clone()).collect()
        }
        _ => {
            let name = |it: &Object| it.vm.as_ref().map_or(&it.name, |vm| &vm.1).clone();
            objects.map(name).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn groups_and_vms_are_completed_as_each_verb_names_them() {
        let inventory = inventory(&[group("shop", 2), vec![config(), instance("wiki")]].concat());
        for (typed, offered) in [
            ("status p", "pg/shop"),
            ("status w", "wiki"),
            ("explain vm/", "vm/shop/vm-0 vm/shop/vm-1"),
            ("check --workload d", "di/wiki"),
            ("group show ", "shop"),
            ("group remove shop --vm s", "shop/vm-0 shop/vm-1"),
            ("split-brain resolve ", "shop/vm-0 shop/vm-1"),
            ("failover shop --to w", "west"),
        ] {
            let words = Vec::from_iter(typed.split(' '));
            let (partial, before) = words.split_last().unwrap();
            let expected = expected(super::super::command(), before, partial);
            let all = BTreeSet::from_iter(candidates(&inventory, &expected, partial));
            let found = all.into_iter().filter(|word| word.starts_with(partial));
            assert_eq!(Vec::from_iter(found).join(" "), offered, "{typed}");
        }
    }
}
