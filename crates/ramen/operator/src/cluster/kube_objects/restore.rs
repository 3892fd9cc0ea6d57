//! Creates a Restore, after doing what Velero cannot.

use farshore_common::object::{namespace, path, text, uid};
use farshore_common::words::list;
use farshore_ramen_core::kinds::SECRET;
use farshore_ramen_core::vrg::contents::OwnedSecret;
use farshore_ramen_core::vrg::kube_objects::{Deletion, Restore};
use farshore_runtime::frame::Frame;
use farshore_velero::kinds::RESTORE;
use serde_json::{Value, json};

use super::Context;

/// A success may have a warning: the application must start even if a leftover stays.
pub(super) async fn start(cx: &Context, request: &Restore) -> Result<Option<String>, String> {
    let (frame, mut warnings) = (cx.frame.unwatched().live(), Vec::new());
    for Deletion {
        kind,
        object,
        cascades,
    } in &request.deletions
    {
        let objects = frame.local::<Value>(*kind, &object.namespace);
        let deleted = match cascades {
            true => objects.delete_uid(&object.name, &object.uid).await,
            false => objects.delete_orphaning(&object.name, &object.uid).await,
        };
        if let Err(why) = deleted {
            let object = format!("{} {}/{}", kind.kind, object.namespace, object.name);
            warnings.push(format!("the leftover {object} was not deleted ({why})"));
        }
    }
    for secret in &request.secrets {
        // The API server's error may quote the Secret.
        if create(&frame, secret).await.is_none() {
            let name = path(&secret.manifest);
            warnings.push(format!("Secret {name} was restored without its owner"));
        }
    }
    let restores = cx
        .frame
        .local::<Value>(RESTORE, namespace(&request.manifest));
    (restores.create_new(&request.manifest).await).map_err(|why| why.to_string())?;
    Ok((!warnings.is_empty()).then(|| list(&warnings)))
}

/// A Secret that exists is a leftover with its owner, or its controller was faster.
async fn create(frame: &Frame, secret: &OwnedSecret) -> Option<()> {
    let (home, mut manifest) = (namespace(&secret.manifest), secret.manifest.clone());
    let reference = &mut manifest["metadata"]["ownerReferences"][0];
    let owners = frame.home().of_kind(&secret.owner, home);
    let owner = owners.get(text(&reference["name"])).await.ok()??;
    reference["uid"] = json!(uid(&owner));
    let secrets = frame.local::<Value>(SECRET, home);
    secrets.create(&manifest).await.ok().map(drop)
}
