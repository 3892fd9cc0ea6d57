//! Tells the user what an upgrade means for stored objects. The operators keep these rules themselves, also under Helm.

use farshore_common::migrate::Notice;
use farshore_common::object::{self, items};
use farshore_common::words;
use serde_json::Value;

use crate::exit::Exit;
use crate::install::release::Change;
use crate::{output, rest};

/// Refuses the upgrade while a notice blocks it, and otherwise prints the notices that apply. Only reads.
pub(super) async fn review(changes: &[Change]) -> anyhow::Result<()> {
    let (mut blocking, mut others) = (String::new(), String::new());
    for change in changes.iter().filter(|it| !it.is_new()) {
        let target = &change.target;
        for resource in &change.unmigrated {
            let all = target.component.notices().iter();
            let notices = Vec::from_iter(all.filter(|it| it.resource == resource));
            if notices.is_empty() {
                continue;
            }
            let (cluster, path) = (
                &target.site.cluster,
                format!("/apis/{}/{resource}", target.package.api),
            );
            let list = rest::get_stored(&cluster.client, &path).await;
            let list = list.map_err(|error| cluster.failed(error))?;
            for notice in notices {
                let lines = if notice.blocks {
                    &mut blocking
                } else {
                    &mut others
                };
                lines.extend(line(notice, &list));
            }
        }
    }
    if !blocking.is_empty() {
        return Err(Exit::Refused.because(format!(
            "nothing was changed, because these objects block the upgrade:{blocking}\nResolve that, also in Git, and repeat this command"
        )));
    }
    if !others.is_empty() {
        output::note(&format!("The upgrade changes, for stored objects:{others}"));
    }
    Ok(())
}

/// None unless the notice applies to an object of the list.
fn line(notice: &Notice, list: &Value) -> Option<String> {
    let found = items(&list["items"]).filter(|it| (notice.applies)(it));
    let names = Vec::from_iter(found.map(|it| object::path(it).trim_start_matches('/').to_owned()));
    (!names.is_empty()).then(|| {
        format!(
            "\n  {} {}: {}",
            notice.resource,
            words::list(&names),
            notice.text
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_notice_names_only_the_objects_that_it_concerns() {
        let notice = Notice {
            resource: "things",
            applies: |it| it["spec"].is_null(),
            text: "it is turned on",
            blocks: false,
        };
        let chosen = json!({"metadata": {"name": "a"}, "spec": {}});
        assert_eq!(line(&notice, &json!({"items": [chosen]})), None);
        let list = json!({"items": [chosen, {"metadata": {"name": "b"}}]});
        assert_eq!(
            line(&notice, &list).unwrap(),
            "\n  things b: it is turned on"
        );
    }
}
