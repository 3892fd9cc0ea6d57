//! Reads, from a cache or live.

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::Cause;
use farshore_common::inventory::Discovery;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use kube::api::{GetParams, ListParams};
use kube::core::request;
use serde_json::Value;
use tokio::time::Instant;

use super::{Requests, UNSERVED};
use crate::connection::lock;
use crate::frame::Result;
use crate::frame::cache::{Cache, Found};
use crate::frame::object::{Format, Key, Object};
use crate::frame::raw::{self, Outline};
use crate::frame::remembered::Question;
use crate::frame::selection::{Index, Selection, Terms};
use crate::frame::source::{Kept, Source};

/// Objects in one response of an API server.
const PAGE: u32 = 100;
/// Pages of one list, so that a server that always returns a continue token cannot keep it going.
const MAX_PAGES: u32 = 10_000;
/// Most objects that are read one by one; for more, a list costs less.
const FEW: usize = 20;

type Keep<'a> = dyn FnMut(Arc<Object>) -> Result<()> + Send + 'a;

/// Whether an object can be asked for by this name. Users write names into references, and a cache finds any other absent.
fn is_path_segment(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:@+=,~".contains(c);
    !["", ".", ".."].contains(&name) && name.chars().all(is_plain)
}

impl Requests {
    /// Registers the reader for a selection, and returns its source if that may serve the read.
    fn source(&self, selection: &Arc<Selection>) -> Option<Arc<Source>> {
        let reader = self.scope.pass.as_ref().filter(|_| self.scope.watched);
        let cached = self.may_use_cache();
        let name = self.cluster.as_ref().map(|cluster| cluster.name.as_str());
        let watch = (self.scope.shared.watch)(name, &self.collection)
            .filter(|watch| reader.is_some() || (cached && watch.serves_reads))?;
        let mut caches = lock(&self.scope.shared.caches);
        let source = caches.open(Source {
            cluster: self.cluster.clone(),
            watch,
        });
        if let Some(pass) = reader {
            (caches.readers).add(&pass.reader, &source, selection, self.wake_on);
        }
        cached.then_some(source)
    }

    /// While requests fail, cached and live reads must not contradict each other.
    fn may_use_cache(&self) -> bool {
        self.scope.may_use_cache() && (self.connection.as_ref()).is_ok_and(|c| !c.is_failing())
    }

    /// What `live` finds, or has found within [`Self::max_age`]. An earlier finding must be one that `counts`; None is absence.
    async fn remembered(
        &self,
        asked: Question,
        counts: impl FnOnce(Option<&Arc<Object>>) -> bool,
        live: BoxFuture<'_, Result<Option<Vec<Arc<Object>>>, Cause>>,
    ) -> Result<Option<Vec<Arc<Object>>>, Cause> {
        let Some(age) = self.max_age else {
            return live.await;
        };
        let (all, place, now) = (&self.scope.shared.remembered, self.place(), Instant::now());
        let known = lock(all).get(&place, &asked, age);
        let known = known.filter(|found| counts(found.iter().flatten().next()));
        if let Some(known) = known.filter(|_| self.may_use_cache()) {
            self.scope.used_cache();
            return Ok(known);
        }
        let found = live.await?;
        lock(all).set(place, asked, now, found.clone());
        Ok(found)
    }

    fn cached<T>(
        &self,
        selection: &Arc<Selection>,
        read: impl FnOnce(&mut Cache) -> Option<T>,
    ) -> Option<T> {
        let source = self.source(selection)?;
        let found = read(lock(&self.scope.shared.caches).cache(&source)?)?;
        self.scope.used_cache();
        Some(found)
    }

    fn all(&self) -> Arc<Selection> {
        let all = || Selection::one(Index::ALL, &self.collection.namespace, "").into();
        self.selection.clone().unwrap_or_else(all)
    }

    /// Wakes the reader when one of these objects changes. Reads nothing.
    pub fn subscribe(&self) {
        self.source(&self.all());
    }

    /// Subscribes, and returns whether a cache would serve a read now. For what is not worth a request.
    pub fn is_cached(&self) -> bool {
        let usable = |cache: &mut Cache| cache.is_usable().then_some(());
        self.cached(&self.all(), usable).is_some()
    }

    pub(in crate::frame) fn format(&self, kept: Kept) -> Format<'_> {
        Format {
            collection: &self.collection,
            manager: self.scope.shared.manager,
            steps: self.steps(),
            kept,
        }
    }

    /// An object from a response, which the caches get too.
    pub(super) fn learn(&self, json: &str) -> Result<Arc<Object>, Cause> {
        Ok(self.share(Object::new(json, self.format(Kept::default()))?))
    }

    fn share(&self, object: Arc<Object>) -> Arc<Object> {
        let format = self.format(Kept::default());
        // A replaced kubeconfig may have led to another server, with versions of its own.
        let replaced = (self.connection.as_ref()).is_ok_and(|c| c.replaced.is_cancelled());
        match replaced {
            true => object,
            false => lock(&self.scope.shared.caches).learn(self.cluster.as_deref(), object, format),
        }
    }

    pub(super) fn outdate(&self, name: &str, may_exist: bool) {
        lock(&self.scope.shared.caches).outdate(
            self.cluster.as_deref(),
            &self.collection,
            name,
            may_exist,
        );
    }

    pub(in crate::frame) async fn at(&self, path: &str) -> Result<Option<Value>, Cause> {
        let request = http::Request::get(path).body(Vec::new());
        self.send_for_value(request.map_err(request::Error::BuildRequest), &["NotFound"])
            .await
    }

    /// All kinds below `/api` or `/apis`.
    pub(in crate::frame) async fn discovery(&self, path: &str) -> Result<Value, Cause> {
        let request = http::Request::get(path).header(http::header::ACCEPT, Discovery::ACCEPT);
        let request = request.body(Vec::new());
        let found = self.send_for_value(request.map_err(request::Error::BuildRequest), &[]);
        // Without the kinds, a comparison would find nothing and look complete.
        let found = found.await?.filter(|it| it["items"].is_array());
        found.ok_or_else(|| format!("the response to {path} is no aggregated discovery").into())
    }

    /// The credential's permissions. The review is a POST, and stores nothing.
    pub(in crate::frame) async fn own_rules(&self) -> Result<Value, Cause> {
        let request = http::Request::post("/apis/authorization.k8s.io/v1/selfsubjectrulesreviews")
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(Discovery::review().to_string().into_bytes());
        let found = self.send_for_value(request.map_err(request::Error::BuildRequest), &[]);
        Ok(found.await?.unwrap_or_default())
    }

    pub(in crate::frame) fn read<'a>(
        &'a self,
        name: &'a str,
        expected: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<Arc<Object>>, Cause>> {
        Box::pin(async move {
            let key = (self.collection.namespace.clone(), name.to_owned());
            let selection = Selection::one(Index::NAME, &key.0, name).into();
            let mut is_watched = false;
            let cached = self.cached(&selection, |cache| {
                is_watched = cache.would_report(&key);
                cache.get(&key)
            });
            if let Some(found) = cached {
                if self.max_age.is_some() {
                    lock(&self.scope.shared.remembered).forget(&self.place(), name);
                }
                return Ok(found);
            }
            // One that the watch selects and the cache lacks has been deleted since.
            let counts = |known: Option<&Arc<Object>>| match known {
                Some(it) => (self.cached(&selection, |c| c.would_have(it).then_some(()))).is_none(),
                None => is_watched,
            };
            let live = async { Ok(self.read_live(name, expected).await?.map(|it| vec![it])) };
            let found = self.remembered(Question::Object(name.into()), counts, Box::pin(live));
            Ok(found.await?.and_then(|mut one| one.pop()))
        })
    }

    async fn read_live(&self, name: &str, expected: &[&str]) -> Result<Option<Arc<Object>>, Cause> {
        if expected.contains(&"NotFound") && !is_path_segment(name) {
            return Ok(None);
        }
        let request = self.request().get(name, &GetParams::default());
        let found = self.send(request, expected).await?;
        if found.is_none() {
            self.outdate(name, false);
        }
        found.map(|json| self.learn(&json)).transpose()
    }

    /// Those of these objects that exist, live.
    async fn read_each(&self, keys: &[Key], expected: &[&str]) -> Result<Vec<Arc<Object>>, Cause> {
        let expected = &[expected, &["NotFound"]].concat();
        let reads = Vec::from_iter(keys.iter().map(|(namespace, name)| async move {
            self.within(namespace).read_live(name, expected).await
        }));
        let reads = futures::stream::iter(reads).buffered(FEW);
        let found: Vec<_> = reads.try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    fn within(&self, namespace: &str) -> Self {
        let mut within = self.clone();
        within.collection.namespace = namespace.into();
        within
    }

    /// The metadata alone, live: the content of a Secret is not transferred. A kind that is not served has no objects.
    pub(in crate::frame) fn read_metadata<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<kube::api::ObjectMeta>, Cause>> {
        let live = async {
            let request = self.request().get_metadata(name, &GetParams::default());
            let object = |json: String| Ok(vec![Object::new(&json, self.format(Kept::default()))?]);
            self.send(request, &[UNSERVED])
                .await?
                .map(object)
                .transpose()
        };
        Box::pin(async {
            let found = self.remembered(
                Question::Metadata(name.into()),
                |it| it.is_some(),
                Box::pin(live),
            );
            let found = found.await?.unwrap_or_default();
            found.first().map(|object| object.metadata()).transpose()
        })
    }

    /// Shows each selected object to `keep`, so that a long list need not be held in memory.
    pub async fn each(
        &self,
        selector: &str,
        keep: &mut (dyn FnMut(Value) -> Result<()> + Send + '_),
    ) -> Result<()> {
        let mut keep = |object: Arc<Object>| keep(object.value());
        let listed = self.visit(selector, &[], &mut keep).await;
        listed
            .map(drop)
            .map_err(|cause| self.failed("listing", "*", cause))
    }

    /// Returns false if the server refuses a list for one of the `expected` reasons.
    pub(in crate::frame) fn visit<'a>(
        &'a self,
        selector: &'a str,
        expected: &'a [&str],
        keep: &'a mut Keep<'_>,
    ) -> BoxFuture<'a, Result<bool, Cause>> {
        Box::pin(async move {
            let labels = Terms::parse(selector);
            // What remains to be checked of each object that the selection has.
            let mut rest = Terms::parse(selector).unwrap_or_default();
            let narrowest = || rest.take_narrowest(&self.collection.namespace).into();
            let selection = &self.selection.clone().unwrap_or_else(narrowest);
            // A plain list must not need the permission to get.
            let by_name = if self.selection.is_some() { FEW } else { 0 };
            let cached = self.cached(selection, |cache| {
                let found = cache.select(selection, labels.as_ref()?)?;
                (found.doubtful.len() <= by_name).then_some(found)
            });
            let found = match cached {
                Some(found) => Some(self.completed(found, selection, expected).await?),
                None if labels.is_some() => self.by_their_names(selection, expected).await?,
                None => None,
            };
            if let Some(found) = found {
                let mut selected = found.into_iter().filter(|object| rest.selects(object));
                selected.try_for_each(keep)?;
                return Ok(true);
            }
            let namespaces = BTreeSet::from_iter(selection.places.iter().map(|(of, _)| of));
            let listed = match namespaces.first().filter(|_| namespaces.len() == 1) {
                Some(namespace) => self.within(namespace),
                None => self.clone(),
            };
            let mut keep = |object: Arc<Object>| match self.selection.as_ref() {
                Some(selection) if !selection.selects(&object) => Ok(()),
                _ => keep(object),
            };
            listed.list_live(selector, expected, &mut keep).await
        })
    }

    async fn list_live(
        &self,
        selector: &str,
        expected: &[&str],
        keep: &mut Keep<'_>,
    ) -> Result<bool, Cause> {
        let params = ListParams::default().labels(selector);
        if self.max_age.is_none() {
            let mut keep = |json: &str| keep(self.learn(json)?);
            let version = self.pages(params, false, expected, &mut keep).await?;
            return Ok(version.is_some());
        }
        let live = async {
            let mut all = Vec::new();
            let mut push = |json: &str| Ok(self.learn(json).map(|object| all.push(object))?);
            let version = self.pages(params, false, expected, &mut push).await?;
            Ok(version.map(|_| all))
        };
        let found = self.remembered(
            Question::List(selector.into()),
            |it| it.is_some(),
            Box::pin(live),
        );
        let Some(all) = found.await? else {
            return Ok(false);
        };
        all.into_iter().try_for_each(keep)?;
        Ok(true)
    }

    /// What a cache has, with live reads of what it is in doubt about.
    async fn completed(
        &self,
        mut found: Found,
        selection: &Selection,
        expected: &[&str],
    ) -> Result<Vec<Arc<Object>>, Cause> {
        if !found.doubtful.is_empty() {
            let live = self.read_each(&found.doubtful, expected).await?;
            let live = live.into_iter().filter(|object| selection.selects(object));
            found.objects.extend(live);
            found.objects.sort_by(|a, b| a.key.cmp(&b.key));
        }
        Ok(found.objects)
    }

    /// A selection, live and without a list. None if it is large, or the names of its objects are not known.
    async fn by_their_names(
        &self,
        selection: &Selection,
        expected: &[&str],
    ) -> Result<Option<Vec<Arc<Object>>>, Cause> {
        let Selection { index, places } = selection;
        if places.is_empty() {
            return Ok(Some(Vec::new()));
        }
        if !index.is_unique || places.len() > FEW {
            return Ok(None);
        }
        if *index == Index::NAME {
            return self.read_each(places, expected).await.map(Some);
        }
        let (cluster, of) = (self.cluster.as_deref(), &self.collection);
        let Some(keys) = lock(&self.scope.shared.caches).keys_of(cluster, of, selection) else {
            return Ok(None);
        };
        let mut found = self.read_each(&keys, expected).await?;
        found.retain(|object| selection.selects(object));
        let stays = |it: &&Arc<Object>| {
            (Outline::new(&it.json()).text("/metadata/deletionTimestamp")).is_empty()
        };
        let staying = found.iter().filter(stays);
        let filled = BTreeSet::from_iter(staying.flat_map(|it| selection.places_of(it)));
        Ok(filled.iter().eq(places.iter()).then_some(found))
    }

    /// Lists live and returns the resourceVersion. The timeout is for each page: a slow cluster with many objects is not
    /// an unreachable one.
    pub(in crate::frame) async fn pages(
        &self,
        params: ListParams,
        metadata_only: bool,
        expected: &[&str],
        keep: &mut (dyn FnMut(&str) -> Result<()> + Send + '_),
    ) -> Result<Option<String>, Cause> {
        let mut params = params.limit(PAGE);
        for _ in 0..MAX_PAGES {
            let request = match metadata_only {
                true => self.request().list_metadata(&params),
                false => self.request().list(&params),
            };
            let Some(page) = self.send(request, expected).await? else {
                return Ok(None);
            };
            let page = raw::fields(&page)?;
            for item in raw::items(raw::field(&page, "items").unwrap_or_default()) {
                keep(item)?;
            }
            let mut metadata = Outline::new(raw::field(&page, "metadata").unwrap_or_default());
            match &*metadata.text("/continue") {
                "" => return Ok(Some(metadata.text("/resourceVersion").into())),
                token => params.continue_token = Some(token.into()),
            }
        }
        Err(format!("the list has more than {MAX_PAGES} pages").into())
    }
}
