//! One story for each engine. A story is a list of steps, and can be continued from any of them.

pub mod database;
mod ramen;
mod site_recovery;
mod testudo;

use anyhow::{Context, anyhow, bail};
use clap::ValueEnum;

use self::ramen::{ceph, volsync};
use self::site_recovery::libvirt;
pub use self::site_recovery::unattended::clients;
use self::testudo::applications;
use crate::layout::{self, Engine};
use crate::shell::progress;

/// Which of an engine's stories.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Variant {
    Main,
    Slow,
    WorstNight,
    Upgrade,
    Points,
    PointCut,
    Storage,
    Libvirt,
    DeletedNamespace,
    Backup,
    Unattended,
    Maintenance,
    Tutorial,
    Applications,
    VolSync,
    Ceph,
    Benchmark,
}

/// The names of the steps to take.
pub fn steps(engine: Engine, variant: Variant, from: Option<&str>) -> anyhow::Result<Vec<String>> {
    let mut names = match (engine, variant) {
        (Engine::Ramen, Variant::Points) => bail!("--points: Ramen has no recovery points"),
        (Engine::SiteRecovery, Variant::Benchmark) => {
            bail!("--benchmark: only Testudo and Ramen have one")
        }
        (
            Engine::Testudo | Engine::Ramen,
            Variant::Slow
            | Variant::WorstNight
            | Variant::Upgrade
            | Variant::PointCut
            | Variant::Storage
            | Variant::Libvirt
            | Variant::DeletedNamespace
            | Variant::Backup
            | Variant::Unattended
            | Variant::Maintenance
            | Variant::Tutorial,
        ) => {
            bail!("only Site Recovery has that story")
        }
        (Engine::Testudo, Variant::Applications) => names(applications::Step::value_variants()),
        (_, Variant::Applications) => bail!("--applications: only Testudo has that story"),
        (Engine::Ramen, Variant::VolSync) => names(volsync::Step::value_variants()),
        (Engine::Ramen, Variant::Ceph) => names(ceph::Step::value_variants()),
        (_, Variant::Ceph) => bail!("--ceph: only Ramen has that story"),
        (_, Variant::VolSync) => bail!("--volsync: only Ramen has that story"),
        (
            Engine::SiteRecovery,
            Variant::Libvirt | Variant::DeletedNamespace | Variant::Backup | Variant::Unattended,
        ) => names(libvirt::steps(variant)),
        (Engine::SiteRecovery, _) => names(site_recovery::steps(variant)),
        (Engine::Ramen, _) => names(ramen::steps(variant == Variant::Benchmark)),
        (Engine::Testudo, _) => names(testudo::steps(variant)),
    };
    let first = from.map_or(Some(0), |from| names.iter().position(|name| name == from));
    let first =
        first.with_context(|| format!("--from: this story has the steps {}", names.join(", ")))?;
    Ok(names.split_off(first))
}

/// Removes the steps with this prefix, whose peer is missing, and returns what the last line says about them.
pub fn skip(steps: &mut Vec<String>, prefix: &str, peer: &str) -> String {
    let (skipped, kept): (Vec<_>, Vec<_>) =
        steps.drain(..).partition(|step| step.starts_with(prefix));
    *steps = kept;
    if skipped.is_empty() {
        return String::new();
    }
    let (count, names) = (skipped.len(), skipped.join(", "));
    format!(". SKIPPED {count}: {names}, because FARSHORE_PEERS lacks {peer}")
}

fn names(steps: &[impl ValueEnum]) -> Vec<String> {
    let values = steps.iter().filter_map(ValueEnum::to_possible_value);
    values.map(|value| value.get_name().into()).collect()
}

pub async fn run(steps: &[String]) -> anyhow::Result<()> {
    for name in steps {
        progress(&format!("Step {name}"));
        let taken = match Engine::current() {
            Engine::SiteRecovery if layout::LIBVIRT.is_set() => libvirt::take(step(name)?).await,
            Engine::SiteRecovery => site_recovery::take(step(name)?).await,
            Engine::Testudo if layout::APPLICATIONS.is_set() => {
                applications::take(step(name)?).await
            }
            Engine::Testudo => testudo::take(step(name)?).await,
            Engine::Ramen if layout::VOLSYNC.is_set() => volsync::take(step(name)?).await,
            Engine::Ramen if layout::CEPH.is_set() => ceph::take(step(name)?).await,
            Engine::Ramen => ramen::take(step(name)?).await,
        };
        taken.with_context(|| format!("step {name}"))?;
    }
    Ok(())
}

fn step<Step: ValueEnum>(name: &str) -> anyhow::Result<Step> {
    Step::from_str(name, false).map_err(|error| anyhow!(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_step_is_named_and_not_counted() {
        let mut rest = steps(Engine::SiteRecovery, Variant::Main, Some("strict")).unwrap();
        assert_eq!(skip(&mut rest, "cnpg-", "CloudNativePG"), "");
        assert!(skip(&mut rest, "strict", "DRBD 9").contains("SKIPPED 1: strict"));
        assert_eq!(rest.len(), 3);
    }

    #[test]
    fn a_story_continues_only_from_a_step_of_its_own() {
        let rest = steps(Engine::SiteRecovery, Variant::Slow, Some("limit-cpu")).unwrap();
        assert_eq!(rest, ["limit-cpu", "slow-failover"]);
        let error = steps(Engine::Testudo, Variant::Main, Some("limit-cpu")).unwrap_err();
        assert!(error.to_string().contains("start-app, install"), "{error}");
    }
}
