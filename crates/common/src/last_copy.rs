//! The last copy stays. Nothing deletes or overwrites the only copy of acknowledged data, unless a point has it or a consent
//! names it. Every engine asks [`may_discard`] first.

use std::fmt;

use crate::{Cause, Seen, words};

/// What is known of a copy that is about to be deleted or overwritten.
#[derive(Clone, Copy, Debug)]
pub struct Discard<'a> {
    /// The cluster of the copy that stays.
    pub other_cluster: &'a str,
    /// That copy, as it was just read.
    pub other: &'a Seen<OtherCopy>,
    /// Whether a complete point holds the data that would go.
    pub has_point: bool,
    /// Whether a user has agreed to lose exactly this copy.
    pub has_consent: bool,
}

/// How the copy that stays compares with the one that goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherCopy {
    /// It has every acknowledged write.
    Complete,
    /// It may lack some, as after an unplanned failover.
    LacksWrites,
}

/// Why a copy stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LastCopy {
    /// This cluster could not be read, so its copy may be lost.
    OtherUnknown(String, Cause),
    /// This cluster has no copy.
    OtherAbsent(String),
    /// The copy on this cluster may lack writes.
    OtherLacksWrites(String),
}

/// Whether a copy may be deleted or overwritten.
pub fn may_discard(discard: &Discard) -> Result<(), LastCopy> {
    if discard.has_point || discard.has_consent {
        return Ok(());
    }
    let cluster = discard.other_cluster.to_owned();
    match discard.other {
        Seen::Present(OtherCopy::Complete) => Ok(()),
        Seen::Present(OtherCopy::LacksWrites) => Err(LastCopy::OtherLacksWrites(cluster)),
        Seen::Absent => Err(LastCopy::OtherAbsent(cluster)),
        Seen::Unknown(cause) => Err(LastCopy::OtherUnknown(cluster, cause.clone())),
    }
}

/// A clause.
impl fmt::Display for LastCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherUnknown(cluster, cause) => f.write_str(&words::unavailable(cluster, cause)),
            Self::OtherAbsent(cluster) => write!(f, "cluster {cluster} no longer has the data"),
            Self::OtherLacksWrites(cluster) => {
                write!(f, "it may hold writes that never reached cluster {cluster}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_goes_only_for_a_complete_one_a_point_or_a_consent() {
        for (other, is_enough) in [
            (Seen::Present(OtherCopy::Complete), true),
            (Seen::Present(OtherCopy::LacksWrites), false),
            (Seen::Absent, false),
            (Seen::Unknown("timed out".into()), false),
        ] {
            let goes = |has_point, has_consent| {
                let discard = Discard {
                    other_cluster: "east",
                    other: &other,
                    has_point,
                    has_consent,
                };
                may_discard(&discard).is_ok()
            };
            let found = [goes(false, false), goes(true, false), goes(false, true)];
            assert_eq!(found, [is_enough, true, true], "{other:?}");
        }
    }
}
