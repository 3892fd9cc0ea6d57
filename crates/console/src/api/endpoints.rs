//! Makes a route and its description out of one handler, so that the two cannot differ. Every change passes the rate limit and
//! the audit here.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use farshore_common::object::{name, path, text};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tracing::Instrument;

use super::Call;
use crate::error::{ApiError, Result, json};
use crate::hub::Hub;
use crate::request::{body, typed_body};
use crate::{Console, audit};

const PREFIX: &str = "/api/v1";

/// The object that a request created or changed. The operators act on it afterwards.
#[derive(Serialize, JsonSchema)]
struct Accepted {
    /// Name of the first object.
    name: String,
    /// Its id on the board.
    id: String,
}

/// The objects that a change has written, as the hub answered.
pub type Written = Vec<Value>;

/// A change of several things that succeed or fail one by one: each as the request names it, with its result.
pub type Batch = Vec<(String, Result<Written>)>;

/// The result for one entry of a request.
#[derive(Serialize, JsonSchema)]
struct Outcome {
    /// The entry, as the request names it.
    entry: String,
    /// The id of the first object that was written; null if it failed.
    id: Option<String>,
    /// Why it failed.
    error: Option<ApiError>,
}

/// Refuses a list in a request that is empty or repeats an entry.
pub fn distinct(field: &str, entries: &[&str]) -> Result<()> {
    let count = BTreeSet::from_iter(entries).len();
    match count > 0 && count == entries.len() {
        true => Ok(()),
        false => Err(ApiError::invalid(format!(
            "{field} must have at least one entry, and none twice."
        ))),
    }
}

type Handler = Arc<dyn Fn(Call, Body) -> BoxFuture<'static, Result<Response>> + Send + Sync>;

pub struct Endpoints {
    router: Router<Arc<Console>>,
    paths: Value,
    /// Of what is taken, where a field with a default may be left out.
    taken: SchemaGenerator,
    /// Of what is sent, where every field is there.
    sent: SchemaGenerator,
}

impl Default for Endpoints {
    fn default() -> Self {
        let settings = SchemaSettings::draft2020_12()
            .with(|s| s.definitions_path = "/components/schemas".into());
        Self {
            router: Router::new(),
            paths: json!({}),
            taken: settings.clone().for_deserialize().into_generator(),
            sent: settings.for_serialize().into_generator(),
        }
    }
}

impl Endpoints {
    /// A GET. Behind a `?`, the path lists its query parameters.
    pub fn read<T, F>(&mut self, path: &str, summary: &str, handler: fn(Call) -> F)
    where
        T: Serialize + JsonSchema + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.elsewhere::<(), T>(Method::GET, path, summary);
        self.route(
            Method::GET,
            path,
            Arc::new(move |call, _| {
                handler(call)
                    .map(|found| Ok(json(StatusCode::OK, &found?)))
                    .boxed()
            }),
        );
    }

    /// A GET that is not answered in JSON.
    pub fn raw<F>(&mut self, path: &str, summary: &str, content: &str, handler: fn(Call) -> F)
    where
        F: Future<Output = Result<Response>> + Send + 'static,
    {
        self.describe(
            &Method::GET,
            path,
            summary,
            None,
            json!({"200": {"description": summary, "content": {content: {}}}}),
        );
        self.route(
            Method::GET,
            path,
            Arc::new(move |call, _| handler(call).boxed()),
        );
    }

    /// A GET with its own query `parameters`, which is answered with `T` in JSON or in one of the `other` media types.
    pub fn file<T, F>(
        &mut self,
        path: &str,
        summary: &str,
        parameters: Value,
        other: &[&str],
        handler: fn(Call) -> F,
    ) where
        T: JsonSchema,
        F: Future<Output = Result<Response>> + Send + 'static,
    {
        self.elsewhere::<(), T>(Method::GET, path, summary);
        let operation = &mut self.paths[path]["get"];
        operation["parameters"] = parameters;
        for content in other {
            operation["responses"]["200"]["content"][*content] = json!({});
        }
        let answer: Handler = Arc::new(move |call, _| handler(call).boxed());
        self.route(Method::GET, path, answer);
    }

    /// A POST that changes nothing.
    pub fn ask<B, T, F>(&mut self, path: &str, summary: &str, handler: fn(Call, B) -> F)
    where
        B: DeserializeOwned + JsonSchema + Send + 'static,
        T: Serialize + JsonSchema + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.elsewhere::<B, T>(Method::POST, path, summary);
        let answer = move |call: Call, bytes| async move {
            let asked = body(&call.request, bytes).await?;
            Ok(json(StatusCode::OK, &handler(call, asked).await?))
        };
        self.route(
            Method::POST,
            path,
            Arc::new(move |call, bytes| answer(call, bytes).boxed()),
        );
    }

    /// A change with a body.
    pub fn change<B, F>(
        &mut self,
        method: Method,
        path: &str,
        action: &'static str,
        handler: fn(Call, B) -> F,
    ) where
        B: DeserializeOwned + JsonSchema + Send + 'static,
        F: Future<Output = Result<Written>> + Send + 'static,
    {
        let taken = self.taken.subschema_for::<B>().into();
        let write =
            move |call, terms| async move { handler(call, typed_body(terms)?).await }.boxed();
        self.audited(method, path, action, Some(taken), Arc::new(write));
    }

    /// A POST that changes several things. It counts once for the rate limit, and is audited for each.
    pub fn batch<B, F>(&mut self, path: &str, action: &'static str, handler: fn(Call, B) -> F)
    where
        B: DeserializeOwned + JsonSchema + Send + 'static,
        F: Future<Output = Result<Batch>> + Send + 'static,
    {
        let taken = self.taken.subschema_for::<B>().into();
        let answers = json!({"200": self.answer::<Vec<Outcome>>("The result for each entry")});
        self.describe(&Method::POST, path, action, Some(taken), answers);
        let write: Write<Batch> = Arc::new(move |call, terms| {
            async move { handler(call, typed_body(terms)?).await }.boxed()
        });
        self.detached(Method::POST, path, move |call, bytes| {
            let write = write.clone();
            async move {
                let (attempt, batch) = Attempt::run(call, bytes, action, write).await?;
                let outcome = |(entry, written): (String, Result<Written>)| {
                    let (id, error) = match written {
                        Ok(written) => (Some(attempt.accepted(written).id), None),
                        Err(error) => {
                            attempt.log(&entry, Err(&error));
                            (None, Some(error))
                        }
                    };
                    Outcome { entry, id, error }
                };
                let outcomes = Vec::from_iter(batch.into_iter().map(outcome));
                Ok(json(StatusCode::OK, &outcomes))
            }
        });
    }

    /// A DELETE.
    pub fn remove<F>(&mut self, path: &str, action: &'static str, handler: fn(Call) -> F)
    where
        F: Future<Output = Result<Written>> + Send + 'static,
    {
        self.audited(
            Method::DELETE,
            path,
            action,
            None,
            Arc::new(move |call, _| handler(call).boxed()),
        );
    }

    /// Describes what is routed elsewhere. `()` stands for no body.
    pub fn elsewhere<B: JsonSchema + 'static, T: JsonSchema>(
        &mut self,
        method: Method,
        path: &str,
        summary: &str,
    ) {
        let taken = (TypeId::of::<B>() != TypeId::of::<()>())
            .then(|| self.taken.subschema_for::<B>().into());
        let answers = json!({"200": self.answer::<T>(summary)});
        self.describe(&method, path, summary, taken, answers);
    }

    fn audited(
        &mut self,
        method: Method,
        path: &str,
        action: &'static str,
        taken: Option<Value>,
        write: Write<Written>,
    ) {
        let code = match method {
            Method::POST => StatusCode::CREATED,
            _ => StatusCode::ACCEPTED,
        };
        let answers = json!({code.as_str(): self.answer::<Accepted>("Accepted by the hub")});
        self.describe(&method, path, action, taken, answers);
        self.detached(method, path, move |call, bytes| {
            let write = write.clone();
            async move {
                let (attempt, written) = Attempt::run(call, bytes, action, write).await?;
                Ok(json(code, &attempt.accepted(written)))
            }
        });
    }

    /// Answers on a task of its own: a browser that goes away must not leave a change half done, or unrecorded.
    fn detached<F>(
        &mut self,
        method: Method,
        path: &str,
        handler: impl Fn(Call, Body) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<Response>> + Send + 'static,
    {
        let answer = move |call: Call, bytes| {
            let done = tokio::spawn(handler(call, bytes).in_current_span());
            done.map(|done| done.map_err(|why| ApiError::unavailable(why.to_string()))?)
                .boxed()
        };
        self.route(method, path, Arc::new(answer));
    }

    fn answer<T: JsonSchema>(&mut self, description: &str) -> Value {
        json!({"description": description, "content": {"application/json": {"schema": self.sent.subschema_for::<T>()}}})
    }

    fn describe(
        &mut self,
        method: &Method,
        path: &str,
        summary: &str,
        taken: Option<Value>,
        mut answers: Value,
    ) {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let named = path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let named = named.map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}));
        let filters = super::read::FILTERS
            .into_iter()
            .filter(|(name, _)| query.split('&').any(|listed| listed == *name));
        let filters = filters.map(|(name, values)| json!({"name": name, "in": "query", "schema": {"type": "string", "enum": values}}));
        answers["default"] = self.answer::<ApiError>("Error");
        let mut operation = json!({"summary": summary, "parameters": Value::from_iter(named.chain(filters)), "responses": answers});
        if let Some(schema) = taken {
            operation["requestBody"] =
                json!({"required": true, "content": {"application/json": {"schema": schema}}});
        }
        self.paths[path][method.as_str().to_lowercase()] = operation;
    }

    fn route(&mut self, method: Method, path: &str, handler: Handler) {
        let answer = async move |State(console): State<Arc<Console>>, request: Request| {
            let (request, bytes) = request.into_parts();
            let attempt =
                (!request.method.is_safe()).then(|| (request.method.clone(), request.uri.clone()));
            let call = Call::of(console.clone(), request).await;
            if let (Err(error), Some((method, uri))) = (&call, attempt) {
                audit::unauthenticated(&console, method.as_str(), uri.path(), error);
            }
            handler(call?, bytes).await
        };
        let filter = MethodFilter::try_from(method).expect("the table has only usual methods");
        let path = format!("{PREFIX}{}", path.split('?').next().unwrap_or(path));
        self.router = std::mem::take(&mut self.router).route(
            &path,
            on(filter, move |console, request| {
                let answer = answer.clone();
                async move { answer(console, request).await }
            }),
        );
    }

    pub fn finish(mut self) -> (Router<Arc<Console>>, Value) {
        let mut schemas = self.taken.take_definitions(true);
        schemas.extend(self.sent.take_definitions(true));
        let document = json!({
            "openapi": "3.1.0",
            "info": {"title": "Farshore console", "version": env!("CARGO_PKG_VERSION"), "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"}},
            "servers": [{"url": PREFIX}],
            "security": [{"token": []}],
            "paths": self.paths,
            "components": {
                "securitySchemes": {"token": {"type": "http", "scheme": "bearer", "description": "A bearer token for the hub. The hub's RBAC applies."}},
                "schemas": schemas,
            },
        });
        (self.router, document)
    }
}

type Write<T> = Arc<dyn Fn(Call, Value) -> BoxFuture<'static, Result<T>> + Send + Sync>;

/// A body for the audit log. A manifest is left out: a Job's template may hold a credential.
fn terms(asked: &Value) -> String {
    let mut terms = asked.clone();
    if let Some(fields) = terms.as_object_mut() {
        fields.remove("yaml");
    }
    terms.to_string()
}

/// A change, as the audit records it.
struct Attempt {
    console: Arc<Console>,
    hub: Hub,
    action: &'static str,
    path: String,
    /// The body of the request.
    terms: String,
}

impl Attempt {
    /// Makes the change, and records its failure.
    async fn run<T>(
        call: Call,
        bytes: Body,
        action: &'static str,
        write: Write<T>,
    ) -> Result<(Self, T)> {
        let mut attempt = Self {
            console: call.console.clone(),
            hub: call.hub().clone(),
            action,
            path: call.request.uri.path().into(),
            terms: String::new(),
        };
        let written = async {
            attempt.console.limit.admit(&attempt.hub.user)?;
            if call.request.method == Method::DELETE {
                return write(call, Value::Null).await;
            }
            let asked: Value = body(&call.request, bytes).await?;
            attempt.terms = terms(&asked);
            write(call, asked).await
        };
        let written = written.await;
        let written = written.inspect_err(|error| attempt.log(&attempt.terms, Err(error)))?;
        Ok((attempt, written))
    }

    fn log(&self, terms: &str, outcome: Result<&str, &ApiError>) {
        audit::log(&self.hub.user, self.action, &self.path, terms, outcome);
    }

    /// Records what was written.
    fn accepted(&self, written: Written) -> Accepted {
        // Every kind that is written has a regular plural.
        let id =
            |object: &Value| format!("{}s/{}", text(&object["kind"]).to_lowercase(), path(object));
        for object in &written {
            self.log(&self.terms, Ok(&id(object)));
        }
        let first = written.first().unwrap_or(&Value::Null);
        let accepted = Accepted {
            name: name(first).into(),
            id: id(first),
        };
        let (console, hub, action) = (self.console.clone(), self.hub.clone(), self.action);
        tokio::spawn(async move {
            for object in &written {
                audit::event(&console, &hub, action, object).await;
            }
        });
        accepted
    }
}
