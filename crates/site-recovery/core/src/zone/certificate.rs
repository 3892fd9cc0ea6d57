//! The serving certificate of a stack's admission webhooks: when one is issued, and in which steps it is
//! replaced without a request that fails.
//!
//! Each certificate is signed by an authority of its own, whose key is thrown away with the signature.
//! Nobody can ever issue another one under it, and nothing but a renewal needs to be protected. So a
//! renewal always brings a new authority, and whoever verifies has to trust it before a server shows what
//! it signed, and the old one as long as a server may show what that signed:
//!
//! 1. **Stage**: the next pair is put beside the served one; the bundle has both authorities.
//! 2. The stack's chart is applied with that bundle, as in every look at a zone.
//! 3. **Switch**: as soon as the webhook configuration has been seen to trust the new authority for
//!    [`SETTLE`], the next pair becomes the served one. The bundle stays.
//! 4. **Drop**: the old authority leaves the bundle when what it signed has ended.
//!
//! Each of them is one write of the Secret, after which the configuration follows; whoever dies in between
//! finds in the Secret how far it came. The wait of step 3 is for API servers whose view of the
//! configuration is behind. The old authority stays until the *end* of what it signed, not until servers
//! are presumed to have read their files again: that needs no belief about kubelets, and an authority
//! without a key is no risk to keep. After a renewal it is 30 days at most.
//!
//! Where nothing usable is served there is nothing to wait for: **Issue** puts a new pair in its place at
//! once. Even then authorities that the configuration trusts stay in the bundle, for servers that still
//! show what they had read before the Secret was lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::Seen;
use farshore_common::words::moment;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Site;

#[cfg(test)]
mod tests;

/// Secret of the serving certificate, in the namespace of its stack.
pub const SECRET: &str = "webhook-server-cert";
/// ValidatingWebhookConfiguration of the manager, before the name of its zone.
pub const MANAGER_CONFIGURATION: &str = "site-recovery-manager";
/// ValidatingWebhookConfiguration of the workload stack.
pub const WORKLOAD_CONFIGURATION: &str = "site-recovery-workload";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a certificate is good.
pub const LIFE: Duration = DAY.saturating_mul(365);
/// How long an authority is good. It only ever vouches for one certificate, so this is never what ends.
pub const AUTHORITY_LIFE: Duration = DAY.saturating_mul(3650);
/// A certificate that has less than this left is renewed.
pub const RENEWAL: Duration = DAY.saturating_mul(30);
/// How far the validity of a new pair reaches back, for API servers whose clock is behind.
pub const BACKDATED: Duration = Duration::from_secs(60 * 60);
/// How long the configuration has trusted a new authority before what that signed is served.
pub const SETTLE: Duration = Duration::from_secs(60);
/// Authorities of a bundle besides the newest. Whoever breaks the Secret again and again must not make
/// the configuration grow without end.
const OLD_AUTHORITIES: usize = 4;

/// ValidatingWebhookConfiguration of a site's stack: the hub may have the managers of several zones.
pub fn configuration(site: &Site, zone: &str) -> String {
    match site {
        Site::Hub => format!("{MANAGER_CONFIGURATION}-{zone}"),
        Site::Cluster(_) => WORKLOAD_CONFIGURATION.into(),
    }
}

/// Whom a stack's certificate is for: the Service in front of its webhooks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Name of the Service.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
}

impl Service {
    /// The Service of a site's stack; `namespace` is the zone's own.
    pub fn of(site: &Site, namespace: &str) -> Self {
        let (name, namespace) = match site {
            Site::Hub => (components::MANAGER_CONTROL_PLANE, namespace),
            Site::Cluster(_) => (components::WORKLOAD_CONTROL_PLANE, WORKLOAD_NAMESPACE),
        };
        Self {
            name: name.into(),
            namespace: namespace.into(),
        }
    }

    /// The name by which an API server calls it.
    pub fn host(&self) -> String {
        format!("{}.{}.svc", self.name, self.namespace)
    }

    /// All names that its certificate is for, from short to long.
    pub fn names(&self) -> [String; 4] {
        let (name, namespace) = (&self.name, &self.namespace);
        [
            name.clone(),
            format!("{name}.{namespace}"),
            self.host(),
            format!("{name}.{namespace}.svc.cluster.local"),
        ]
    }
}

/// An authority's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// Fingerprint.
    pub id: String,
    /// Good from.
    pub from: Timestamp,
    /// Good until.
    pub until: Timestamp,
}

impl Authority {
    /// Until when something that it signed may be good: it signs once, when it is made.
    fn vouches_until(&self) -> Timestamp {
        after(self.from, LIFE).min(self.until)
    }
}

/// A server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaf {
    /// Good from.
    pub from: Timestamp,
    /// Good until.
    pub until: Timestamp,
    /// DNS names that it is for.
    pub names: BTreeSet<String>,
    /// Whether the private key beside it is its own.
    pub key_fits: bool,
    /// Fingerprint of the authority of the Secret's bundle that signed it, if one did.
    pub authority: Option<String>,
}

/// What a Secret holds; what cannot be read is as if it were not there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The certificate that servers read.
    pub served: Option<Leaf>,
    /// The next one.
    pub staged: Option<Leaf>,
    /// The authorities that are to be trusted.
    pub bundle: Vec<Authority>,
}

/// All that the decision about one stack needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// Whom the certificate is for.
    pub service: Service,
    /// The Secret.
    pub secret: Seen<Held>,
    /// The authorities that each webhook of the stack's configuration trusts.
    pub configuration: Seen<Vec<Vec<Authority>>>,
    /// The authority that this process saw trusted when it looked before, and since when. Remembered, not
    /// written: a process that starts anew waits once more.
    pub trusted: Option<(String, Timestamp)>,
}

/// What is to be done. `keep` are the fingerprints of the authorities that stay in the bundle, the newest
/// first; a new one comes before them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Nothing.
    Keep {
        /// Until when what is served is good.
        until: Timestamp,
    },
    /// Nothing yet: the next pair is not trusted everywhere.
    Wait {
        /// Until when what is served is good.
        until: Timestamp,
    },
    /// Nothing, because too little is known; why, for a person.
    Leave(String),
    /// Write a new pair to be served at once.
    Issue {
        /// What is wrong with what is served, as a clause.
        why: String,
        /// What stays trusted.
        keep: Vec<String>,
    },
    /// Write a new pair beside the one that is served.
    Stage {
        /// What is wrong with what is served, as a clause.
        why: String,
        /// Until when what is served is good.
        until: Timestamp,
        /// What stays trusted.
        keep: Vec<String>,
    },
    /// Make the next pair the served one.
    Switch {
        /// Until when it is good.
        until: Timestamp,
        /// What stays trusted.
        keep: Vec<String>,
    },
    /// Take authorities out of the bundle.
    Drop {
        /// Until when what is served is good.
        until: Timestamp,
        /// What stays trusted.
        keep: Vec<String>,
    },
}

impl Observed {
    /// The authority of the next pair, if each webhook of the configuration trusts it.
    pub fn trusts(&self) -> Option<&str> {
        let id = self
            .secret
            .present()?
            .staged
            .as_ref()?
            .authority
            .as_deref()?;
        let webhooks = self.configuration.present()?;
        let all = webhooks
            .iter()
            .all(|trusted| trusted.iter().any(|a| a.id == id));
        all.then_some(id)
    }

    /// What to remember for the next look: the trusted authority, and since when it is.
    pub fn remember(&self, now: Timestamp) -> Option<(String, Timestamp)> {
        let id = self.trusts()?;
        let known = self.trusted.as_ref().filter(|(known, _)| known == id);
        Some((id.to_owned(), known.map_or(now, |(_, since)| *since)))
    }

    /// Whether nobody can be surprised by what that authority signed.
    fn settled(&self, now: Timestamp) -> bool {
        match (&self.configuration, self.trusts(), &self.trusted) {
            (Seen::Absent, ..) => true,
            (_, Some(id), Some((known, since))) => id == known && after(*since, SETTLE) <= now,
            _ => false,
        }
    }

    /// Fingerprints of the living authorities, the newest first; those of `needed` in any case.
    fn keep(&self, from: &[&Authority], needed: &[Option<&str>], now: Timestamp) -> Vec<String> {
        let needed = |a: &Authority| needed.contains(&Some(a.id.as_str()));
        let living: BTreeMap<&str, &Authority> = from
            .iter()
            .filter(|a| needed(a) || a.vouches_until() >= now)
            .map(|a| (a.id.as_str(), *a))
            .collect();
        let mut living: Vec<&Authority> = living.into_values().collect();
        living.sort_by_key(|a| (!needed(a), std::cmp::Reverse(a.from)));
        living.truncate(OLD_AUTHORITIES);
        living.sort_by_key(|a| std::cmp::Reverse(a.from));
        living.into_iter().map(|a| a.id.clone()).collect()
    }
}

/// What is wrong with a certificate.
struct Flaw {
    /// Whether requests fail for it.
    fatal: bool,
    /// As a clause.
    why: String,
}

fn flaw(leaf: Option<&Leaf>, service: &Service, now: Timestamp) -> Option<Flaw> {
    let fatal = |why: &str| {
        let why = why.to_owned();
        Some(Flaw { fatal: true, why })
    };
    let Some(leaf) = leaf else {
        return fatal("the certificate cannot be read");
    };
    if !leaf.key_fits {
        return fatal("the key does not match the certificate");
    }
    if leaf.authority.is_none() {
        return fatal("the certificate is not signed by a CA of the bundle");
    }
    if leaf.from > now {
        return fatal(&format!(
            "the certificate is not valid before {}",
            moment(leaf.from)
        ));
    }
    if leaf.until <= now {
        return fatal(&format!(
            "the certificate expired at {}",
            moment(leaf.until)
        ));
    }
    let lacking = service
        .names()
        .into_iter()
        .filter(|name| !leaf.names.contains(name))
        .collect::<Vec<_>>();
    if let Some(first) = lacking.first() {
        let host = service.host();
        let fatal = lacking.contains(&host);
        let name = if fatal { &host } else { first };
        let why = format!("the certificate is not valid for {name}");
        return Some(Flaw { fatal, why });
    }
    (leaf.until < after(now, RENEWAL)).then(|| Flaw {
        fatal: false,
        why: format!(
            "the certificate expires at {}, in less than {} days",
            moment(leaf.until),
            RENEWAL.as_secs() / DAY.as_secs()
        ),
    })
}

/// The next step for a stack's certificate.
pub fn decide(observed: &Observed, now: Timestamp) -> Decision {
    let nothing = Held::default();
    let (held, absent) = match &observed.secret {
        Seen::Unknown(why) => return Decision::Leave(why.to_string()),
        Seen::Absent => (&nothing, true),
        Seen::Present(held) => (held, false),
    };
    let served = held.served.as_ref();
    let staged = held.staged.as_ref();
    let signer = |leaf: Option<&Leaf>| leaf.and_then(|l| l.authority.clone());
    let (old, new) = (signer(served), signer(staged));
    let bundle: Vec<&Authority> = held.bundle.iter().collect();
    let keep = |needed: &[Option<&str>]| observed.keep(&bundle, needed, now);
    let both = || keep(&[old.as_deref(), new.as_deref()]);
    let good = |leaf: &&Leaf| flaw(Some(*leaf), &observed.service, now).is_none();
    let next = staged.filter(good);
    match (served, flaw(served, &observed.service, now)) {
        (Some(served), None) => {
            // A next pair that nobody needs any more is left lying: it does no harm.
            let keep = keep(&[old.as_deref()]);
            let until = served.until;
            if held.bundle.iter().all(|a| keep.contains(&a.id)) {
                Decision::Keep { until }
            } else {
                Decision::Drop { until, keep }
            }
        }
        (Some(served), Some(Flaw { fatal: false, why })) => match next {
            Some(next) if observed.settled(now) => Decision::Switch {
                until: next.until,
                keep: both(),
            },
            Some(_) => Decision::Wait {
                until: served.until,
            },
            None => Decision::Stage {
                why,
                until: served.until,
                keep: keep(&[old.as_deref()]),
            },
        },
        (_, why) => match (next, &observed.configuration) {
            (Some(next), _) => Decision::Switch {
                until: next.until,
                keep: both(),
            },
            (None, Seen::Unknown(why)) => Decision::Leave(why.to_string()),
            (None, configuration) => {
                let trusted = configuration.present().into_iter().flatten().flatten();
                let all: Vec<&Authority> = bundle.iter().copied().chain(trusted).collect();
                let why = why.filter(|_| !absent).map(|flaw| flaw.why);
                Decision::Issue {
                    why: why.unwrap_or_else(|| "there was none".into()),
                    keep: observed.keep(&all, &[], now),
                }
            }
        },
    }
}

/// What a look at a stack's certificate gave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Certificate {
    /// It has more than 30 days left.
    Good {
        /// Until when.
        until: Timestamp,
        /// What was written in this look to make it so.
        #[serde(default)]
        done: Option<Done>,
    },
    /// The next one is there and waits to be trusted.
    Renewing {
        /// Until when what is served is good.
        until: Timestamp,
        /// What was written in this look.
        #[serde(default)]
        done: Option<Done>,
    },
    /// Not known to be there.
    Failed(String),
}

/// What was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Done {
    /// A new pair; what was wrong with the old one.
    Issued(String),
    /// The next pair; what is wrong with the old one.
    Staged(String),
    /// The next pair is served.
    Switched,
}

fn after(moment: Timestamp, duration: Duration) -> Timestamp {
    moment.checked_add(duration).unwrap_or(Timestamp::MAX)
}
