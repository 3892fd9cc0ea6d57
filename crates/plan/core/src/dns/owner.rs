//! The TXT records by which external-dns knows its own records. It leaves all others as they are, and reports nothing.

use farshore_common::{Cause, Problem};
use farshore_plan_api::dns::Dns;
use farshore_plan_api::plan::CheckResult;

use super::records::{A, AAAA, CNAME};
use super::servers::Served;
use crate::facts::{Facts, Key};

const HERITAGE: &str = "heritage=external-dns";
/// In a prefix, external-dns replaces this with the record's type.
pub(crate) const RECORD_TYPE: &str = "%{record_type}";

/// The names at which external-dns looks for the owner of a record, the current format first.
fn txt_names(dns: &Dns, type_: &str) -> Vec<String> {
    let (name, lower) = (&dns.name, type_.to_lowercase());
    let prefix = dns.txt_prefix.as_deref().unwrap_or_default();
    if prefix.contains(RECORD_TYPE) {
        return vec![prefix.replace(RECORD_TYPE, &lower) + name];
    }
    let mut names = vec![format!("{prefix}{lower}-{name}")];
    names.extend((type_ != AAAA).then(|| format!("{prefix}{name}")));
    names
}

/// The text of the first owner record under these names.
fn find(names: &[String], served: &Served, facts: &Facts) -> Result<Option<String>, Cause> {
    let mut result = Ok(None);
    for name in names {
        match served.server.records(name, "TXT", facts) {
            Ok(records) => {
                let mut texts = records.iter().map(|it| it.data.trim_matches('"'));
                if let Some(text) = texts.find(|text| text.split(',').any(|it| it == HERITAGE)) {
                    return Ok(Some(text.into()));
                }
            }
            Err(cause) => result = result.and(Err(cause)),
        }
    }
    result
}

fn label<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let prefix = format!("external-dns/{key}=");
    text.split(',').find_map(|it| it.strip_prefix(&prefix))
}

/// Why external-dns would not change the records that a server has, on behalf of `endpoint`.
pub(crate) fn problem(
    dns: &Dns,
    served: &Served,
    endpoint: &Key,
    facts: &Facts,
) -> Option<(CheckResult, String)> {
    let own = format!("crd/{}/{}", endpoint.namespace, endpoint.name);
    let records = served.alias.as_ref().unwrap_or(&served.records);
    records.types().into_iter().find_map(|type_| {
        let (name, mut names) = (&dns.name, txt_names(dns, type_));
        // Older versions of external-dns mark an alias as the CNAME that it was made from.
        if served.alias.is_some() && type_ == A {
            names.extend(txt_names(dns, CNAME));
        }
        let mark = format!("TXT record {} to \"{HERITAGE},external-dns/owner=ID\", with the --txt-owner-id of the hub's external-dns", names[0]);
        let (result, problem) = match find(&names, served, facts) {
            Err(cause) => (
                CheckResult::Unknown,
                Problem::new(format!("Cannot read the TXT record {} from {}", names[0], served.server), cause)
                    .advise("If that name is outside the zone, set external-dns's --txt-prefix and dns.txtPrefix"),
            ),
            Ok(None) => (
                CheckResult::Failed,
                Problem::new(format!("external-dns will not change {name}"), format!("its {type_} record has no owner"))
                    .advise(format!("Set the {mark}")),
            ),
            Ok(Some(text)) => {
                let other = label(&text, "resource").filter(|resource| *resource != own)?;
                let owner = label(&text, "owner").unwrap_or_default();
                (
                    CheckResult::Warning,
                    Problem::new(format!("external-dns may not change {name}"), format!("owner {owner:?} has published it for {other:?}"))
                        .advise(format!("Remove the name from that object, and set the {mark}")),
                )
            }
        };
        Some((result, problem.into()))
    })
}
