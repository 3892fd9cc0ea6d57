//! Starts a lab with any combination of engines.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::{Lab, LabOptions};
use farshore_lab::simulators::apps::Apps;
use farshore_lab::simulators::snapshots;
use farshore_lab::topology::SITES;
use farshore_ramen_lab::{self as ramen, Ramen};
use farshore_site_recovery_lab::{self as site_recovery, SITE_IMAGES, SiteRecoveryLab};
use farshore_testudo_lab::{self as testudo, Testudo};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::dns::Zone;

/// The zone of [`CombinedLab::site_recovery_user`].
pub const ZONE: &str = "metro";

/// The engines of a lab.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Engines {
    /// VMs, replicated by DRBD.
    pub site_recovery: bool,
    /// Namespaces, replicated by Velero.
    pub testudo: bool,
    /// Applications, replicated by a storage array.
    pub ramen: bool,
}

impl Engines {
    /// All three.
    pub const ALL: Self = Self {
        site_recovery: true,
        testudo: true,
        ramen: true,
    };

    /// The simulator of applications that a site needs for these engines.
    fn apps(self, array: Option<&ramen::Array>, site: &'static str) -> Option<Apps> {
        let apps = match array {
            Some(array) => Apps::with(array.driver(site)),
            None if self.testudo => Apps::default(),
            None => return None,
        };
        Some(if self.site_recovery {
            apps.shared(&SITE_IMAGES)
        } else if self.testudo && self.ramen {
            apps.shared(&[])
        } else {
            apps
        })
    }
}

/// How the engines are installed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// How Ramen's hub reaches east and west.
    pub transport: ramen::Transport,
    /// Whether the operators are left out.
    pub bare: bool,
    /// Whether the plan operator is installed.
    pub plans: bool,
}

/// A running lab, and each of its engines.
pub struct CombinedLab {
    /// The clusters.
    pub lab: Arc<Lab>,
    /// Site Recovery. Its user borrows this: see [`Self::site_recovery_user`].
    pub site_recovery: Option<SiteRecoveryLab>,
    /// Testudo.
    pub testudo: Option<testudo::User>,
    /// Ramen.
    pub ramen: Option<ramen::User>,
    /// The DNS zone that plans change.
    pub dns: Zone,
}

impl CombinedLab {
    /// Starts a lab, and returns when its operators are available.
    pub fn start(
        lab: LabOptions,
        engines: Engines,
        options: Options,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let webhooks = lab.webhooks;
            let is_interactive = lab.dir.is_some();
            // An installation must find Velero where OpenShift has it.
            let has_oadp = options.bare && !lab.platform.is_kubernetes();
            let array = engines.ramen.then(|| Ramen::prepare(&lab)).transpose()?;
            let prepare = || SiteRecoveryLab::prepare(&lab, &shutdown);
            let prepared = engines.site_recovery.then(prepare).transpose()?;
            let apps = |site| engines.apps(array.as_ref(), site);
            let mut lab = Lab::start(lab, &apps, shutdown).await?;
            let (mut testudo, mut ramen) = (None, None);
            if engines.testudo {
                let mut own = testudo::Options {
                    operator: !options.bare,
                    ..Default::default()
                };
                own.velero.namespace = has_oadp.then(|| "openshift-adp".into());
                testudo = Some(Box::pin(Testudo::install(&mut lab, own)).await?);
            }
            if let Some(array) = array {
                let own = ramen::Options {
                    transport: options.transport,
                    operators: !options.bare,
                    // Two Veleros on a site would both process every Backup.
                    velero: !engines.testudo,
                    ..Default::default()
                };
                ramen = Some(Box::pin(Ramen::install(&mut lab, array, own)).await?);
            }
            if let (Some(testudo), Some(ramen)) = (&testudo, &ramen) {
                for site in SITES {
                    ramen.use_velero(site, testudo.site(site).velero.clone());
                }
            }
            let (lab, site_recovery) = match prepared {
                Some(prepared) => {
                    let own = SiteRecoveryLab::install(lab, prepared).await?;
                    if !options.bare {
                        own.install_zone_controller(webhooks).await?;
                    }
                    (own.base.clone(), Some(own))
                }
                None => {
                    // Site Recovery brings the snapshot controller. Without it, production's storage would lack its snapshots,
                    // and a user could not try Testudo's sync from snapshots.
                    if !lab.profile.is_quick() || (is_interactive && engines.testudo) {
                        for site in SITES {
                            snapshots::start(&lab.cluster(site).sim).await?;
                        }
                    }
                    (Arc::new(lab), None)
                }
            };
            let dns = Zone::default();
            if options.plans {
                Box::pin(crate::plans::install(&lab, &dns)).await?;
            }
            Ok(Self {
                site_recovery,
                testudo: testudo.map(|testudo| testudo::User::new(lab.clone(), testudo)),
                ramen: ramen.map(|ramen| ramen::User {
                    lab: lab.clone(),
                    ramen,
                }),
                lab,
                dns,
            })
        })
    }

    /// A user of the zone [`ZONE`].
    pub fn site_recovery_user(&self) -> Result<site_recovery::user::User<'_>> {
        let lab = self
            .site_recovery
            .as_ref()
            .context("this lab has no Site Recovery")?;
        Ok(site_recovery::user::User::new(lab, ZONE))
    }

    /// The user of Testudo.
    pub fn testudo_user(&self) -> Result<&testudo::User> {
        self.testudo.as_ref().context("this lab has no Testudo")
    }

    /// The user of Ramen.
    pub fn ramen_user(&self) -> Result<&ramen::User> {
        self.ramen.as_ref().context("this lab has no Ramen")
    }

    /// Fails with the violations that the oracles have seen, if any.
    pub fn check_invariants(&self) -> Result<()> {
        let mut violations = Vec::new();
        if let Some(lab) = &self.site_recovery {
            violations.extend(lab.guests.violations());
        }
        if let Some(user) = &self.testudo {
            violations.extend(user.testudo.oracle.take_violations());
        }
        if let Some(user) = &self.ramen {
            violations.extend(user.ramen.oracle.take_violations());
        }
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        Ok(())
    }
}
