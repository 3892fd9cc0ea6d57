//! Spells an [`Action`] as the words of a command. `Hub::command` adds the tool's name and the flags that reach the hub.

use farshore_client::operations::Effect;
use farshore_common::text::shell;
use farshore_workloads::action::Action;
use farshore_workloads::board::kind::Kind;
use farshore_workloads::propose::Blocker;

/// The words for `kubectl dr`. `reference` names the object of an id, such as `pg/shop`.
pub fn words(action: &Action, reference: &dyn Fn(&str) -> String) -> String {
    // These verbs take a plain name.
    let scoped = |id: &str| match Kind::split_id(id) {
        Some((_, namespace, name)) => format!("-n {namespace} {name}"),
        None => id.to_owned(),
    };
    match action {
        Action::Status => "status".into(),
        Action::Show { id } => format!("status {}", reference(id)),
        Action::History { id: None } => "events".into(),
        Action::History { id: Some(id) } => format!("events {}", reference(id)),
        // No verb resolves a split brain or sends Testudo's other operations, so those begin with the diagnosis.
        Action::Explain { id } | Action::Resolve { id } | Action::Operate { id, .. } => {
            format!("explain {}", reference(id))
        }
        Action::Follow { id } => format!("wait {}", reference(id)),
        Action::FollowFailover { id } => format!("wait {} --for completed", reference(id)),
        Action::Check { id } => format!("check --workload {}", reference(id)),
        Action::Preview { id } => format!("failover {} --dry-run", reference(id)),
        Action::Recover { clusters } => format!("recover --from {}", clusters.join(" ")),
        Action::Failover { id, .. } => format!("failover {}{}", reference(id), flags(action)),
        Action::FailoverSite { cluster } => {
            format!("failover --from {} --type unplanned --wait", shell(cluster))
        }
        Action::Failback { id } => format!("failback {} --wait", reference(id)),
        Action::Reprotect { id } => format!("protect {} --wait", reference(id)),
        Action::Abort { id } => match Kind::split_id(id) {
            Some((Kind::RecoveryRun, ..)) => format!("run abort {}", scoped(id)),
            _ => format!("abort {}", scoped(id)),
        },
        Action::Approve { id, step } => format!("run approve {} {step}", scoped(id)),
        Action::Resume { id } => format!("run resume {}", scoped(id)),
        Action::Record { id } => format!("run status {}", scoped(id)),
        Action::Test { id } => format!("test {} --wait", reference(id)),
        Action::CleanUp { id } => format!("test {} --cleanup --wait", reference(id)),
        Action::Points { id } => format!("points {}", reference(id)),
        Action::Restore { id, point, .. } => {
            let (name, point) = (reference(id), shell(point));
            format!("restore {name} --point {point}{}", flags(action))
        }
        Action::Unprotect { id } => format!("unprotect {} --wait", reference(id)),
        Action::CreateGroup { namespace, vm } => {
            let name = vm.rsplit('/').next().unwrap_or(vm);
            format!("group create {name} --vm {vm} -n {namespace}")
        }
    }
}

/// The words for `pgctl`, which works in one zone. None if only `kubectl dr` has such a command.
pub fn pgctl_words(action: &Action) -> Option<String> {
    let named = |kind: Kind, id: &str| match Kind::split_id(id) {
        Some((found, _, name)) if found == kind => Some(name.to_owned()),
        _ => None,
    };
    let group = |id: &str| named(Kind::ProtectionGroup, id);
    Some(match action {
        Action::Show { id } => format!("status {}", group(id)?),
        Action::History { id: None } => "failover list".into(),
        Action::History { id: Some(id) } => format!("failover list {}", group(id)?),
        Action::Explain { id } => format!("explain pg/{}", group(id)?),
        Action::Follow { id } => match Kind::split_id(id)? {
            (Kind::FailoverRequest, _, name) => format!("failover status {name} --wait"),
            (Kind::TestFailover, _, name) => format!("test status {name} --wait"),
            (Kind::RecoveryRun, namespace, name) => {
                format!("run status -n {namespace} {name} --wait")
            }
            _ => return None,
        },
        Action::Failover {
            id, to: Some(_), ..
        } => format!("failover {}{}", group(id)?, flags(action)),
        Action::Failback { id } => format!("failback {} --wait", group(id)?),
        Action::Test { id } => format!("test start {} --wait", group(id)?),
        Action::CleanUp { id } => {
            let name = named(Kind::TestFailover, id).or_else(|| group(id))?;
            format!("test cleanup {name} --wait")
        }
        Action::Status
        | Action::Abort { .. }
        | Action::Approve { .. }
        | Action::Resume { .. }
        | Action::Record { .. }
        | Action::CreateGroup { .. } => words(action, &short_reference),
        _ => return None,
    })
}

/// A blocker's message, and the command or the flag that helps.
pub fn blocker(blocker: &Blocker, command: &dyn Fn(&Action) -> String) -> String {
    let message = &blocker.message;
    let advice = match (&blocker.action, blocker.field.as_deref()) {
        (Some(action), _) => return format!("{message} Run: {}", command(action)),
        (None, Some("skipPreview")) => "To request it anyway, add --skip-preview.",
        (None, Some("ignorePlans")) => "To skip the plan, add --ignore-recovery-plans.",
        (None, Some("targetCluster")) => "See --to.",
        (None, Some("before")) => "See --before.",
        (None, Some("skipUndoPoint")) => "See --skip-undo-point.",
        (None, Some("stay")) => "See --stay.",
        (None, Some("force")) => "See --force.",
        (None, _) => return message.clone(),
    };
    format!("{message} {advice}")
}

/// What a write has done, after the name of its object.
pub fn effect(effect: Effect) -> &'static str {
    match effect {
        Effect::Created => "created",
        Effect::Joined => "was already requested",
        Effect::Patched => "patched",
        Effect::Deleted => "is being deleted",
    }
}

/// Such as `pg/shop`, for a command whose flags select the namespace.
pub fn short_reference(id: &str) -> String {
    match Kind::split_id(id) {
        Some((kind, _, name)) => format!("{}/{name}", kind.short()),
        None => id.to_owned(),
    }
}

/// Such as `pg/dr-metro/shop`.
pub fn full_reference(id: &str) -> String {
    match Kind::split_id(id) {
        Some((kind, namespace, name)) => format!("{}/{namespace}/{name}", kind.short()),
        None => id.to_owned(),
    }
}

/// The flags of a failover or a restore, each after a space.
fn flags(action: &Action) -> String {
    let (to, unplanned, force, vms) = match action {
        Action::Failover {
            to,
            unplanned,
            force,
            vms,
            ..
        } => (to.as_deref(), *unplanned, *force, vms),
        Action::Restore {
            unplanned,
            force,
            vms,
            ..
        } => (None, *unplanned, *force, vms),
        _ => return String::new(),
    };
    let mut all = Vec::from_iter(vms.iter().map(|vm| format!(" --vm {vm}")));
    if let Action::Restore {
        skip_undo_point: true,
        ..
    } = action
    {
        all.push(" --skip-undo-point".into());
    }
    all.extend(to.map(|to| format!(" --to {}", shell(to))));
    all.extend(unplanned.then(|| " --type unplanned".into()));
    all.extend(force.then(|| " --force".into()));
    if let Action::Failover {
        ignore_plans: true, ..
    } = action
    {
        all.push(" --ignore-recovery-plans".into());
    }
    all.concat() + " --wait"
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// One of each variant, for each kind that it spells differently.
    fn actions() -> Vec<Action> {
        let group = || Kind::ProtectionGroup.id("dr-metro", "shop");
        let run = || Kind::RecoveryRun.id("dr-plans", "one");
        let vms = vec!["shop/db01".to_owned()];
        let mut all = vec![
            Action::Status,
            Action::Show { id: group() },
            Action::History { id: None },
            Action::History { id: Some(group()) },
            Action::Explain { id: group() },
            Action::FollowFailover { id: group() },
            Action::Check { id: group() },
            Action::Preview { id: group() },
            Action::Recover {
                clusters: vec!["east".into(), "west".into()],
            },
            Action::failover(&group(), None),
            Action::Failover {
                id: group(),
                to: Some("west".into()),
                unplanned: true,
                force: true,
                vms: vms.clone(),
                failback: false,
                ignore_plans: true,
            },
            Action::FailoverSite {
                cluster: "east".into(),
            },
            Action::Failback { id: group() },
            Action::Reprotect {
                id: Kind::DisasterInstance.id("disaster-system", "wiki"),
            },
            Action::Abort { id: run() },
            Action::Approve {
                id: run(),
                step: "go".into(),
            },
            Action::Resume { id: run() },
            Action::Record { id: run() },
            Action::Follow { id: run() },
            Action::Test { id: group() },
            Action::CleanUp { id: group() },
            Action::Points { id: group() },
            Action::Restore {
                id: group(),
                point: "west-20260301-090000".into(),
                unplanned: true,
                force: true,
                skip_undo_point: true,
                vms,
            },
            Action::Unprotect { id: group() },
            Action::CreateGroup {
                namespace: "dr-metro".into(),
                vm: "shop/db01".into(),
            },
        ];
        let id = Kind::FailoverRequest.id("dr-metro", "one");
        all.extend([Action::Follow { id: id.clone() }, Action::Abort { id }]);
        let id = Kind::TestFailover.id("dr-metro", "one");
        all.extend([Action::Follow { id: id.clone() }, Action::CleanUp { id }]);
        all
    }

    /// Both tools' tests parse these.
    pub(crate) fn spelled(spell: impl Fn(&Action) -> Option<String>) -> Vec<String> {
        actions().iter().filter_map(spell).collect()
    }

    #[test]
    fn a_failover_that_skips_its_plan_is_spelled_with_that_flag() {
        let flags = "--type unplanned --force --ignore-recovery-plans --wait";
        let dr = spelled(|action| Some(words(action, &short_reference)));
        for all in [dr, spelled(pgctl_words)] {
            assert!(all.iter().any(|words| words.ends_with(flags)), "{all:?}");
        }
    }

    #[test]
    fn each_tool_names_a_group_and_follows_a_failover_in_its_own_way() {
        let failover =
            Action::failover(&Kind::ProtectionGroup.id("dr-metro", "shop"), Some("west"));
        let id = Kind::FailoverRequest.id("dr-metro", "one");
        for (action, dr, pgctl) in [
            (
                failover,
                "failover pg/shop --to west --wait",
                "failover shop --to west --wait",
            ),
            (
                Action::Follow { id },
                "wait fr/one",
                "failover status one --wait",
            ),
        ] {
            assert_eq!(words(&action, &short_reference), dr);
            assert_eq!(pgctl_words(&action).unwrap(), pgctl);
        }
        let instance = Kind::DisasterInstance.id("disaster-system", "wiki");
        assert_eq!(
            pgctl_words(&Action::failover(&instance, Some("west"))),
            None
        );
    }
}
