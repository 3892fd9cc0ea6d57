//! Stores objects in the current format. See [`farshore_common::migrate`].

use farshore_common::migrate::{self, Patch};
use futures::future::BoxFuture;
use kube::api::GetParams;

use super::Requests;
use crate::frame::Result;
use crate::frame::scope::Reads;

/// The spec, the status and the removal of annotations take one write each. One more may follow a default that the API server sets.
const MOST_WRITES: usize = 4;

impl Requests {
    /// The steps that apply to these objects. Another group may have a kind of the same name.
    pub(in crate::frame) fn steps(&self) -> &'static [migrate::Step] {
        let shared = &self.scope.shared;
        let group = self.collection.api_version.split('/').next();
        if group != Some(shared.group) {
            return &[];
        }
        shared.migrations
    }

    /// Stores an object as every read shows it, and returns whether it had to. Call it before you change an object that no
    /// controller of this process reconciles: a merge patch would leave the old form beside the new one.
    pub async fn migrate(&self, name: &str) -> Result<bool> {
        let mut cached = self.clone();
        (cached.scope.reads, cached.scope.watched) = (Reads::Cached, false);
        let found = cached.read(name, &["NotFound"]).await;
        let found = found.map_err(|cause| self.failed("reading", name, cause))?;
        if !found.is_some_and(|object| object.needs_migration) {
            return Ok(false);
        }
        self.store_migrated(name).await.map(|()| true)
    }

    /// It reads the object itself, because a cache has only the opened form.
    pub(in crate::frame) fn store_migrated<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for _ in 0..=MOST_WRITES {
                let request = self.request().get(name, &GetParams::default());
                let stored = self.send_for_value(request, &["NotFound"]).await;
                let Some(stored) = stored.map_err(|cause| self.failed("reading", name, cause))?
                else {
                    return Ok(());
                };
                let mut opened = stored.clone();
                migrate::open(self.steps(), &self.collection.kind, &mut opened);
                match migrate::next_write(&stored, &opened) {
                    Some(Patch::Object(patch)) => self.merge_migration(name, "", &patch).await?,
                    Some(Patch::Status(patch)) => {
                        self.merge_migration(name, "status", &patch).await?
                    }
                    None => return Ok(()),
                }
            }
            let cause = "the API server does not keep the current format";
            Err(self.failed("migrating", name, cause.to_owned().into()))
        })
    }
}
