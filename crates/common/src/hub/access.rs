//! Which hub may write a site's copy.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Stored, epoch_in};
use crate::migrate::{self, NewerFormat};
use crate::text::shell;
use crate::{Cause, Problem, meta};

/// Reason of an object whose site a newer hub has claimed.
pub const SUPERSEDED: &str = "HubSuperseded";
/// Reason of an object whose site has another hub's copy.
pub const NOT_RECOVERED: &str = "HubNotRecovered";
/// Reason of an object whose site has a copy that this release cannot read.
pub const NEWER_FORMAT: &str = "NewerFormat";

/// What a hub can show to one engine's site.
///
/// The hub's epoch alone gives no access: `kubectl dr recover` may have raised it for other engines or sites only.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// The hub's identity.
    pub uid: Option<&'a str>,
    /// The epoch at which `kubectl dr recover`, or an administrator, has handed this site to the hub. 0 if never.
    pub granted: i64,
    /// The highest such epoch of any of the engine's sites. A site that was added later has none of its own.
    pub highest: i64,
}

/// Why a hub must leave a site's copy alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// `kubectl dr recover` has given the site to a later hub.
    Superseded {
        /// The epoch of that claim.
        claimed: i64,
        /// The epoch at which this hub has held the site.
        own: i64,
    },
    /// Another hub wrote the copy. It may be all that is left of that hub.
    Foreign {
        /// That hub's epoch.
        epoch: i64,
    },
    /// This release cannot read the copy, and would lose a part of it.
    NewerFormat(NewerFormat),
}

impl<'a> Access<'a> {
    /// From the hub's objects that register an engine's clusters, and the annotation in which those have their grants.
    pub fn to<'b>(
        site: &str,
        uid: Option<&'a str>,
        clusters: impl IntoIterator<Item = &'b ObjectMeta>,
        annotation: &str,
    ) -> Self {
        let (mut granted, mut highest) = (0, 0);
        for cluster in clusters {
            let epoch = epoch_in(cluster, annotation);
            highest = highest.max(epoch);
            if meta::name(cluster) == site {
                granted = epoch;
            }
        }
        Self {
            uid,
            granted,
            highest,
        }
    }

    /// Whether the hub may replace the `copy` on a site with this claim, which is 0 if there is none.
    /// `wrote_it` is asked only about a copy that does not name its writer.
    pub fn check(
        self,
        claimed: i64,
        copy: Option<&Stored>,
        wrote_it: impl FnOnce() -> bool,
    ) -> Result<(), Refusal> {
        let writer = copy.map(|copy| &copy.writer);
        let written = writer.filter(|it| it.uid.is_some() && it.uid.as_deref() == self.uid);
        let own = self.highest.max(written.map_or(0, |it| it.epoch));
        if claimed > own {
            return Err(Refusal::Superseded { claimed, own });
        }
        migrate::check(copy.map_or(0, |copy| copy.format)).map_err(Refusal::NewerFormat)?;
        let Some(other) = writer.filter(|_| written.is_none()) else {
            return Ok(());
        };
        let is_adopted = || {
            other.uid.is_none()
                && migrate::adopts_unsigned_copy(other.epoch, self.highest, wrote_it)
        };
        match self.granted > other.epoch || is_adopted() {
            true => Ok(()),
            false => Err(Refusal::Foreign { epoch: other.epoch }),
        }
    }
}

impl Refusal {
    /// The reason of a condition.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Superseded { .. } => SUPERSEDED,
            Self::Foreign { .. } => NOT_RECOVERED,
            Self::NewerFormat(_) => NEWER_FORMAT,
        }
    }

    /// Why nothing is written to this cluster.
    pub fn cause(self, cluster: &str) -> Cause {
        Cause::from(match self {
            Self::Superseded { claimed, own } => format!(
                "a newer hub has taken cluster {cluster} over (epoch {claimed}; this hub has {own})"
            ),
            Self::Foreign { epoch } => {
                format!("cluster {cluster} has the copy of another hub (epoch {epoch})")
            }
            Self::NewerFormat(newer) => format!("the hub's copy on cluster {cluster} {newer}"),
        })
    }

    /// The message of a condition.
    pub fn problem(self, cluster: &str) -> Problem {
        let (fact, advice) = match self {
            Self::Superseded { .. } => (
                "This hub is superseded",
                "Use the newer hub, and uninstall this one. If the newer hub is lost, rebuild it here",
            ),
            Self::Foreign { .. } => (
                "This hub has not taken the site over",
                "If that hub still runs, use it. If it is lost, rebuild it here from that copy",
            ),
            Self::NewerFormat(_) => {
                return Problem::new("This hub cannot use the site", self.cause(cluster))
                    .advise("Upgrade this hub to the release that wrote the copy");
            }
        };
        let command = format!("kubectl dr recover --from {}", shell(cluster));
        (Problem::new(fact, self.cause(cluster)).advise(advice)).run(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hub::Hub;

    #[test]
    fn a_hub_writes_only_what_it_wrote_or_was_handed() {
        use Refusal::{Foreign, Superseded};
        let newer = |claimed, own| Err(Superseded { claimed, own });
        let foreign = |epoch| Err(Foreign { epoch });
        // The grant, the claim, the copy's writer and epoch, and whether the hub can show that it wrote a nameless one.
        #[rustfmt::skip]
        let cases = [
            ("a new site", 0, 0, None, false, Ok(())),
            ("its own copy", 0, 0, Some((Some("this"), 0)), false, Ok(())),
            ("GitOps fills a fresh hub", 0, 0, Some((Some("lost"), 0)), true, foreign(0)),
            ("and the lost hub was a rebuilt one", 0, 7, Some((Some("lost"), 7)), true, newer(7, 0)),
            ("recover has claimed the site", 7, 7, Some((Some("lost"), 0)), false, Ok(())),
            ("the other site returns", 7, 0, Some((Some("lost"), 1)), false, Ok(())),
            ("the old hub returns", 0, 7, Some((Some("this"), 0)), true, newer(7, 0)),
            ("GitOps refills the old hub", 0, 7, Some((Some("new"), 7)), true, newer(7, 0)),
            ("GitOps refills the rebuilt hub", 0, 7, Some((Some("this"), 7)), false, Ok(())),
            ("a backup of a rebuilt hub on another cluster", 7, 7, Some((Some("lost"), 7)), true, foreign(7)),
            ("an upgrade", 0, 0, Some((None, 0)), true, Ok(())),
            ("the upgrade of a rebuilt hub", 7, 7, Some((None, 7)), true, Ok(())),
            ("a fresh hub and a released copy", 0, 0, Some((None, 0)), false, foreign(0)),
            ("the upgrade of a superseded hub", 0, 7, Some((None, 7)), true, newer(7, 0)),
        ];
        for (case, granted, claimed, writer, wrote_it, expected) in cases {
            let copy = writer.map(|(uid, epoch): (Option<&str>, _)| Stored {
                writer: Hub {
                    uid: uid.map(Into::into),
                    epoch,
                },
                ..Stored::default()
            });
            let uid = Some("this");
            let access = Access {
                uid,
                granted,
                highest: granted,
            };
            let checked = access.check(claimed, copy.as_ref(), || wrote_it);
            assert_eq!(checked, expected, "{case}");
        }
    }

    #[test]
    fn a_copy_of_a_newer_format_is_neither_read_nor_replaced() {
        let copy = Stored {
            writer: Hub {
                uid: Some("this".into()),
                epoch: 0,
            },
            format: 99,
            ..Stored::default()
        };
        let access = Access::to("west", Some("this"), [], "epoch");
        let refusal = access.check(0, Some(&copy), || true).unwrap_err();
        let cause = refusal.cause("west").to_string();
        assert!(cause.contains("west has format 99"), "{cause}");
        assert_eq!(copy.decode::<serde_json::Value>(), None);
    }

    #[test]
    fn the_rebuild_of_one_pair_gives_no_access_to_another_pairs_copy() {
        let west = ObjectMeta {
            name: Some("west".into()),
            annotations: Some([("epoch".into(), "7".into())].into()),
            ..ObjectMeta::default()
        };
        let check = |site| {
            let access = Access::to(site, Some("this"), [&west], "epoch");
            access.check(0, Some(&Stored::default()), || false)
        };
        assert_eq!(check("west"), Ok(()));
        assert_eq!(check("north"), Err(Refusal::Foreign { epoch: 0 }));
    }

    #[test]
    fn a_hub_without_an_identity_does_not_take_a_nameless_copy_for_its_own() {
        let (uid, copy) = (None, Stored::default());
        let checked = Access::to("west", uid, [], "epoch").check(0, Some(&copy), || false);
        assert_eq!(checked, Err(Refusal::Foreign { epoch: 0 }));
    }
}
