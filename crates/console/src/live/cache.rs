//! One watch, and what it has brought.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::StatusCode;
use kube::api::DynamicObject;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};

use super::sources::Source;
use crate::board::world::Object;
use crate::problem::Problem;

/// A watch is opened anew after so many seconds, and then a right that was taken away is noticed.
const WATCH_SECONDS: u32 = 50;
/// Pause after a hub that did not answer.
const SOON: Duration = Duration::from_secs(2);
/// Pause after a refusal.
const LATER: Duration = Duration::from_secs(15);

/// What a watch tells.
pub type News = Result<Event<DynamicObject>, Problem>;

/// An object, or why it cannot be read.
type Kept = Result<Object, String>;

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
pub struct Shelf {
    pub access: Access,
    /// By `namespace/name`.
    pub objects: BTreeMap<String, Kept>,
    /// A list that is not whole yet.
    arriving: BTreeMap<String, Kept>,
}

/// Lists and watches without end, from the beginning after each error.
pub fn follow(
    client: &Client,
    source: &Source,
    namespace: Option<&str>,
) -> BoxStream<'static, News> {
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
        setbacks: 0,
    };
    stream::unfold(watch, async |mut watch| Some((watch.next().await?, watch))).boxed()
}

type Events = BoxStream<'static, watcher::Result<Event<DynamicObject>>>;

struct Watch {
    begin: Box<dyn Fn() -> Events + Send>,
    events: Events,
    pause: Option<Duration>,
    /// Errors since the last whole list.
    setbacks: u32,
}

impl Watch {
    async fn next(&mut self) -> Option<News> {
        use watcher::Error::*;
        loop {
            if let Some(pause) = self.pause.take() {
                tokio::time::sleep(pause).await;
                self.events = (self.begin)();
            }
            let error = match self.events.next().await? {
                Ok(event) => {
                    if matches!(event, Event::InitDone) {
                        self.setbacks = 0;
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
            let problem = Problem::from(error);
            self.pause = Some(if problem.is(StatusCode::SERVICE_UNAVAILABLE) {
                SOON
            } else {
                LATER
            });
            self.setbacks += 1;
            if !is_usual || self.setbacks > 2 {
                return Some(Err(problem));
            }
        }
    }
}

impl Shelf {
    /// Returns whether anything that can be seen has changed.
    pub fn take(&mut self, source: &Source, news: News) -> bool {
        let key = |object: &DynamicObject| {
            format!(
                "{}/{}",
                object.namespace().unwrap_or_default(),
                object.name_any()
            )
        };
        let entry = |mut object: DynamicObject| {
            object.metadata.managed_fields = None;
            let parsed = serde_json::to_value(&object).and_then(source.parse);
            (key(&object), parsed.map_err(|why| why.to_string()))
        };
        match news {
            Ok(Event::Init) => self.arriving.clear(),
            Ok(Event::InitApply(object)) => self.arriving.extend([entry(object)]),
            Ok(Event::InitDone) => {
                (self.objects, self.access) = (std::mem::take(&mut self.arriving), Access::Current);
                return true;
            }
            Ok(Event::Apply(object)) => {
                self.objects.extend([entry(object)]);
                return !source.is_restless();
            }
            Ok(Event::Delete(object)) => return self.objects.remove(&key(&object)).is_some(),
            Err(problem) => {
                let access = match problem.code {
                    403 => Access::Forbidden,
                    404 => Access::Absent,
                    _ => Access::Stale(problem.message),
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
