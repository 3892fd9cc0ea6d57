//! One watch, and the cache of its objects.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::StatusCode;
use kube::api::DynamicObject;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};

use crate::error::ApiError;
use farshore_workloads::board::objects::Object;
use farshore_workloads::sources::Source;

/// A watch is reopened after so many seconds, which also detects a revoked permission.
const WATCH_SECONDS: u32 = 50;
/// Pause after the hub was unreachable.
const SOON: Duration = Duration::from_secs(2);
/// Pause after a refusal.
const LATER: Duration = Duration::from_secs(15);

/// An event of a watch, or its error.
pub type WatchEvent = Result<Event<DynamicObject>, ApiError>;

/// An object, or why it cannot be read.
type Parsed = Result<Object, String>;

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Access {
    #[default]
    Loading,
    Current,
    /// The kind is not served.
    Absent,
    Forbidden,
    /// The objects are those last seen.
    Stale(String),
}

#[derive(Default)]
pub struct Cache {
    pub access: Access,
    /// By `namespace/name`.
    pub objects: BTreeMap<String, Parsed>,
    /// A list that is not whole yet.
    arriving: BTreeMap<String, Parsed>,
}

/// Lists and watches without end, from the beginning after each error.
pub fn follow(
    client: &Client,
    source: &Source,
    namespace: Option<&str>,
) -> BoxStream<'static, WatchEvent> {
    let api: Api<DynamicObject> = match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &source.resource),
        None => Api::all_with(client.clone(), &source.resource),
    };
    let config = watcher::Config::default()
        .fields(&source.fields)
        .timeout(WATCH_SECONDS);
    let begin = move || watcher::watcher(api.clone(), config.clone()).boxed();
    let watch = Watch {
        events: begin(),
        begin: Box::new(begin),
        pause: None,
        failures: 0,
    };
    stream::unfold(watch, async |mut watch| Some((watch.next().await?, watch))).boxed()
}

type Events = BoxStream<'static, watcher::Result<Event<DynamicObject>>>;

struct Watch {
    begin: Box<dyn Fn() -> Events + Send>,
    events: Events,
    pause: Option<Duration>,
    /// Errors since the last whole list.
    failures: u32,
}

impl Watch {
    async fn next(&mut self) -> Option<WatchEvent> {
        use watcher::Error::*;
        loop {
            if let Some(pause) = self.pause.take() {
                tokio::time::sleep(pause).await;
                self.events = (self.begin)();
            }
            let error = match self.events.next().await? {
                Ok(event) => {
                    if matches!(event, Event::InitDone) {
                        self.failures = 0;
                    }
                    return Some(Ok(event));
                }
                Err(InitialListFailed(error) | WatchStartFailed(error) | WatchFailed(error)) => {
                    error
                }
                Err(WatchError(status)) => kube::Error::Api(status),
                Err(other) => kube::Error::Service(other.into()),
            };
            // 410: the watch fell behind. 429: the API server still fills its cache of the kind. Both are usual, for a moment.
            let is_usual =
                matches!(&error, kube::Error::Api(status) if [410, 429].contains(&status.code));
            let error = ApiError::from(error);
            self.pause = Some(if error.is(StatusCode::SERVICE_UNAVAILABLE) {
                SOON
            } else {
                LATER
            });
            self.failures += 1;
            if !is_usual || self.failures > 2 {
                return Some(Err(error));
            }
        }
    }
}

impl Cache {
    /// Returns whether anything that can be seen has changed.
    pub fn take(&mut self, source: &Source, event: WatchEvent) -> bool {
        let key = |object: &DynamicObject| {
            format!(
                "{}/{}",
                object.namespace().unwrap_or_default(),
                object.name_any()
            )
        };
        let entry = |object: DynamicObject| {
            let parsed = serde_json::to_value(&object).and_then(source.parse);
            (key(&object), parsed.map_err(|why| why.to_string()))
        };
        match event {
            Ok(Event::Init) => self.arriving.clear(),
            Ok(Event::InitApply(object)) => self.arriving.extend([entry(object)]),
            Ok(Event::InitDone) => {
                (self.objects, self.access) = (std::mem::take(&mut self.arriving), Access::Current);
                return true;
            }
            Ok(Event::Apply(object)) => {
                self.objects.extend([entry(object)]);
                return !source.is_lease();
            }
            Ok(Event::Delete(object)) => return self.objects.remove(&key(&object)).is_some(),
            Err(error) => {
                let access = match error.code {
                    403 => Access::Forbidden,
                    404 => Access::Absent,
                    _ => Access::Stale(error.message),
                };
                if !matches!(access, Access::Stale(_)) {
                    self.objects.clear();
                }
                return std::mem::replace(&mut self.access, access) != self.access;
            }
        }
        false
    }
}
