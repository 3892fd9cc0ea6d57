//! Postpones the marks of former primaries when many are due at once. Their VMs are starting on the other site, and a claim that
//! still counts as a primary's is only kept more carefully.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use farshore_common::storage::mark::Role as LastRole;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_core::binding;
use farshore_site_recovery_core::placement::Observed;
use kube::ResourceExt;
use tokio::time::Instant;

/// How long the mark of a former primary waits after the last of many demotions.
pub const MARK_DELAY: Duration = Duration::from_secs(30);
/// So many within [`WINDOW`] are marked at once.
const FEW: usize = 16;
const WINDOW: Duration = Duration::from_secs(5);

/// The demotions whose marks have become due.
#[derive(Default)]
pub struct Demotions {
    latest: VecDeque<Instant>,
    /// By the namespace and name of the DRBDResource.
    waiting: BTreeSet<(String, String)>,
    until: Option<Instant>,
}

impl Demotions {
    /// How long the marks of these claims still wait.
    pub fn delay<'a>(
        &mut self,
        seen: &Observed,
        mut marked: impl Iterator<Item = &'a String>,
    ) -> Option<Duration> {
        let (resource, name) = (&seen.resource, seen.resource.name_any());
        let was_primary = |claim: &String| {
            let mut volumes = resource.spec.all_volumes().zip(&seen.volumes);
            let found = volumes.find(|(volume, _)| volume.pvc_name == *claim);
            let backing = found.and_then(|(_, claims)| claims.backing.as_ref());
            backing.and_then(|it| binding::last_role(&name, &it.metadata))
                == Some(LastRole::Primary)
        };
        let is_demotion = resource.spec.role == Role::Secondary
            && resource.metadata.deletion_timestamp.is_none()
            && marked.all(was_primary);
        let key = (resource.namespace().unwrap_or_default(), name);
        is_demotion.then(|| self.delay_of(key))?
    }

    fn delay_of(&mut self, key: (String, String)) -> Option<Duration> {
        let now = Instant::now();
        let rest = self.until.map_or(Duration::ZERO, |until| until - now);
        if self.waiting.contains(&key) {
            if !rest.is_zero() {
                return Some(rest);
            }
            self.waiting.remove(&key);
            return None;
        }
        self.latest.push_back(now);
        let earlier = (self.latest.len() > FEW).then(|| self.latest.pop_front())??;
        if now - earlier >= WINDOW {
            return None;
        }
        if self.until.is_some_and(|until| now > until + MARK_DELAY) {
            // These were promoted again, or deleted.
            self.waiting.clear();
        }
        self.waiting.insert(key);
        self.until = Some(now + MARK_DELAY);
        Some(MARK_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_marks_of_many_demotions_wait_and_each_only_once() {
        let mut all = Demotions::default();
        let mut delay = |n: usize| all.delay_of(("shop".into(), n.to_string()));
        assert!((0..FEW).all(|n| delay(n).is_none()));
        assert!((FEW..100).all(|n| delay(n) == Some(MARK_DELAY)));
        advance(WINDOW).await;
        assert_eq!(delay(100), None);
        assert_eq!(delay(FEW), Some(MARK_DELAY - WINDOW));
        advance(MARK_DELAY - WINDOW).await;
        assert!((FEW..100).all(|n| delay(n).is_none()));
    }

    #[tokio::test(start_paused = true)]
    async fn marks_wait_while_the_demotions_go_on() {
        let mut all = Demotions::default();
        let mut delay = |n: usize| all.delay_of(("shop".into(), n.to_string()));
        for n in 0..1000 {
            delay(n);
            advance(Duration::from_millis(100)).await;
        }
        assert!(delay(FEW).is_some());
        advance(MARK_DELAY).await;
        assert_eq!(delay(FEW), None);
    }
}
