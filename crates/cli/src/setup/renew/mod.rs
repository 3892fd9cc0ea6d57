//! `kubectl dr renew`: replaces the hub's credentials for a site. All of them are read and judged before the first write.
//!
//! A new token is tested before it is stored, and the old one revoked after that. So the stored token is valid whenever this
//! is interrupted.

mod find;
mod slot;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::ValueEnum;
use farshore_common::{object, words};

use self::find::{Credentials, Holder};
use self::slot::{Renewal, Slot};
use super::access::PLANS_NAMESPACE;
use super::stand_in;
use crate::cluster::{Access, name};
use crate::exit::{Exit, advise};
use crate::install::site::{self, Site, SiteFlag};
use crate::output::Format;
use crate::tsrctl::Rotate;
use crate::tsrctl::account;
use crate::tsrctl::token::Account;
use crate::{output, time};

/// Store new tokens for a site on the hub, for all engines and plans, and revoke the old ones
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// Whose credentials to renew [default: all that the hub has for the site]
    #[arg(value_enum, value_name = "COMPONENT")]
    components: Vec<Holder>,
    /// The workload cluster, with an administrator's context [default: NAME]; can be repeated
    #[arg(long, required = true, value_name = "NAME[=CONTEXT]", value_parser = site::parse)]
    site: Vec<SiteFlag>,
    /// Namespace of the plans; can be repeated
    #[arg(short, long, default_value = PLANS_NAMESPACE, value_parser = name)]
    namespace: Vec<String>,
    /// Also replace another account's credential
    #[arg(long)]
    force: bool,
    /// Recreate the ServiceAccounts, which revokes all their tokens: also those of other hubs, and of plans in other namespaces
    #[arg(long)]
    revoke_all: bool,
    /// How long an old token stays valid after the new one is stored; the operators need 10s
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = time::duration)]
    grace: Duration,
    /// Check all credentials, and show which would be renewed
    #[arg(long)]
    dry_run: bool,
}

const EXAMPLES: &str = "Examples:
  kubectl dr renew --site east
  kubectl dr renew testudo --site east
  kubectl dr renew plans --site east --site west=admin@west -n dr-plans";

/// How the tokens of one account are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    /// Each old token is revoked by deleting the Secret that it is bound to.
    Replace,
    /// The account is recreated, which revokes all its tokens.
    Recreate,
}

/// What decides the [`Method`].
#[derive(Clone, Copy, Default)]
struct Tokens {
    /// One is bound to no Secret.
    has_unbound: bool,
    /// A recreation was interrupted.
    has_stand_in: bool,
    /// Plans in a namespace that was not named have one.
    are_shared: bool,
}

impl Tokens {
    fn method(self, revoke_all: bool) -> Method {
        if revoke_all || ((self.has_unbound || self.has_stand_in) && !self.are_shared) {
            Method::Recreate
        } else {
            Method::Replace
        }
    }
}

pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let hub = site::hub(access).await?;
    let renewed = Box::pin(args.renew(&hub, access)).await;
    renewed.map_err(|error| hub.cluster.failed(error))
}

fn preview(credentials: &Credentials, method: Method, site: &str) -> String {
    let revoked = match method {
        Method::Replace => "",
        Method::Recreate => ", and all its earlier tokens revoked",
    };
    format!(
        "{} of {} on cluster {site} renewed{revoked} (dry run)",
        words::count(credentials.slots.len(), "credential"),
        credentials.account().user()
    )
}

impl Args {
    async fn renew(&self, hub: &Site, access: &Access) -> anyhow::Result<()> {
        let sites = site::connect(&self.site, access).await?;
        let mut planned = Vec::new();
        for site in &sites {
            planned.push(Box::pin(self.plan(hub, site)).await?);
        }
        if self.dry_run {
            for (site, accounts) in sites.iter().zip(&planned) {
                for (credentials, method) in accounts {
                    output::print(&preview(credentials, *method, &site.place.name))?;
                }
            }
            return Ok(());
        }
        for ((site, flag), accounts) in sites.iter().zip(&self.site).zip(planned) {
            let run = Run {
                args: self,
                hub,
                site,
                flag,
                access,
            };
            let mut is_revoked = true;
            for (credentials, method) in &accounts {
                let renewed = Box::pin(run.renew(credentials, *method)).await;
                let advice = "The hub keeps its access. Repeat this command to finish.";
                is_revoked &=
                    renewed.map_err(|error| advise(&hub.cluster.failed(error), advice))?;
            }
            if self.components.is_empty() && is_revoked {
                output::print(&format!(
                    "all credentials for cluster {} renewed, and their old tokens revoked",
                    site.place.name
                ))?;
            }
        }
        Ok(())
    }

    /// Only reads. Fails if one of the site's credentials must not be replaced.
    async fn plan(&self, hub: &Site, site: &Site) -> anyhow::Result<Vec<(Credentials, Method)>> {
        let (mut all, name) = (Vec::new(), &site.place.name);
        for holder in Holder::value_variants() {
            let is_named = self.components.contains(holder);
            if !is_named && !self.components.is_empty() {
                continue;
            }
            let found = find::credentials(*holder, hub, site, &self.namespace).await?;
            anyhow::ensure!(
                !is_named || found.iter().any(|it| !it.slots.is_empty()),
                "nothing was changed: {}",
                holder.without_credential(name, &self.namespace)
            );
            for credentials in found {
                let method = self.method(&credentials, hub, site).await?;
                if !credentials.slots.is_empty() || !credentials.other_namespaces.is_empty() {
                    all.push((credentials, method));
                }
            }
        }
        anyhow::ensure!(
            !all.is_empty(),
            "nothing was changed: the hub has no credential for cluster {name}. Check --site and --context"
        );
        Ok(all)
    }

    async fn method(
        &self,
        credentials: &Credentials,
        hub: &Site,
        site: &Site,
    ) -> anyhow::Result<Method> {
        let (account, others) = (credentials.account(), &credentials.other_namespaces);
        if self.components.is_empty() && !self.revoke_all && !others.is_empty() {
            return Err(self.refusal_for_other_plans(others, hub, site));
        }
        let has_stand_in = stand_in::exists(&site.cluster, account).await;
        let mut tokens = Tokens {
            has_stand_in: has_stand_in.map_err(|error| site.cluster.failed(error))?,
            are_shared: !others.is_empty(),
            ..Tokens::default()
        };
        for slot in &credentials.slots {
            let current = slot.read(hub, site, account, self.force).await?;
            tokens.has_unbound |= current.is_own && current.old.secret().is_none();
        }
        Ok(tokens.method(self.revoke_all))
    }

    /// A plan must not get a token by asking for one, so the administrator has to name its namespace.
    fn refusal_for_other_plans(
        &self,
        others: &BTreeSet<String>,
        hub: &Site,
        site: &Site,
    ) -> anyhow::Error {
        let sites = String::from_iter(self.site.iter().map(|it| format!(" --site {it}")));
        let namespaces = self.namespace.iter().chain(others);
        let namespaces = String::from_iter(namespaces.map(|it| format!(" -n {it}")));
        Exit::Refused.because(format!(
            "nothing was changed: plans in {} also have a token for cluster {}, which would stay valid. To take their access away, add --revoke-all. To give them a new token, run: {}",
            Vec::from_iter(others.iter().map(String::as_str)).join(", "),
            site.place.name,
            hub.place.command(&format!("renew{sites}{namespaces}"))
        ))
    }
}

/// The renewal of one site.
struct Run<'a> {
    args: &'a Args,
    hub: &'a Site,
    site: &'a Site,
    flag: &'a SiteFlag,
    access: &'a Access,
}

impl Run<'_> {
    /// Returns whether all old tokens are revoked.
    async fn renew(&self, credentials: &Credentials, method: Method) -> anyhow::Result<bool> {
        let (own, site) = (credentials.account(), &self.site.cluster);
        if credentials.holder == Holder::SiteRecovery {
            account::grant(site, own.name).await?;
        }
        if method == Method::Replace {
            return self.switch_to(own, credentials, method).await;
        }
        // The hub uses a stand-in meanwhile, so it always has a valid token.
        let name = stand_in::name_for(own.name);
        let stand_in = Account { name: &name, ..own };
        let on_site = |error: anyhow::Error| site.failed(error);
        let created = stand_in::create(site, own, stand_in).await;
        created.map_err(on_site)?;
        let is_revoked = self.switch_to(stand_in, credentials, method).await?;
        let recreated = stand_in::recreate(site, own, stand_in).await;
        recreated.map_err(on_site)?;
        self.switch_to(own, credentials, method).await?;
        stand_in::delete(site, stand_in).await.map_err(on_site)?;
        output::print(&format!(
            "all earlier tokens of {} on cluster {} revoked",
            own.user(),
            self.site.place.name
        ))?;
        Ok(is_revoked)
    }

    /// Stores a new token of `account` in each slot. Returns whether none of the old ones stays valid.
    async fn switch_to(
        &self,
        account: Account<'_>,
        credentials: &Credentials,
        method: Method,
    ) -> anyhow::Result<bool> {
        let renewal = Renewal {
            hub: self.hub,
            site: self.site,
            own: credentials.account(),
            account,
            slots: &credentials.slots,
            recreates_account: method == Method::Recreate,
            force: self.args.force,
            grace: self.args.grace,
        };
        let mut is_revoked = true;
        for slot in &credentials.slots {
            is_revoked &= if credentials.holder == Holder::SiteRecovery {
                Box::pin(self.rotate(slot, &renewal)).await?
            } else {
                Box::pin(slot.renew(&renewal)).await?
            };
        }
        Ok(is_revoked)
    }

    /// A zone reports when it has accepted a token, and its rotation waits for that.
    async fn rotate(&self, slot: &Slot, renewal: &Renewal<'_>) -> anyhow::Result<bool> {
        let current = slot.read(self.hub, self.site, renewal.own, renewal.force);
        let is_own = current.await?.is_own;
        let rotation = Rotate::for_renewal(
            (object::namespace(&slot.owner), object::name(&slot.owner)),
            &slot.cluster,
            self.flag.context(),
            renewal.account.name,
            renewal.grace,
        );
        let rotated = rotation.run(&self.hub.cluster, self.access, Format::Table);
        rotated.await?;
        Ok(is_own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_recreated_when_only_that_revokes_and_no_other_plan_loses_its_token() {
        for (has_unbound, has_stand_in, are_shared, expected) in [
            (false, false, false, Method::Replace),
            (true, false, false, Method::Recreate),
            (false, true, false, Method::Recreate),
            (true, true, true, Method::Replace),
        ] {
            let tokens = Tokens {
                has_unbound,
                has_stand_in,
                are_shared,
            };
            assert_eq!(tokens.method(false), expected);
            assert_eq!(tokens.method(true), Method::Recreate);
        }
    }
}
