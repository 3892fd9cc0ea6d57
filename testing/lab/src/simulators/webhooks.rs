//! The admission webhooks of simulated peers.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::Context;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use farshore_apiserver::Tls;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::{Sim, SimError, present_is_fine};
use crate::objects::{condition, resource, selects};
use crate::pod_network::Routing;

/// The object as it is admitted, or why it is refused.
pub type Verdict = Result<Value, String>;
/// Judges the `request` of an AdmissionReview.
pub type Admit = fn(Arc<Sim>, Value) -> BoxFuture<'static, Result<Verdict, SimError>>;

/// Has every creation and update of a kind admitted by a webhook of this name, which may change the object's spec.
pub async fn install(sim: &Arc<Sim>, name: &str, kind: &str, admit: Admit) -> anyhow::Result<()> {
    let hook = Hook {
        sim: Arc::downgrade(sim),
        admit,
    };
    let client = match sim.network.routing() {
        Routing::InProcess(hooks) => {
            let service = name.replace('.', "-");
            let answer = tower::service_fn(move |request| hook.clone().answer(request));
            hooks.serve(&format!("{service}.kube-system.svc"), answer);
            json!({ "service": { "namespace": "kube-system", "name": service } })
        }
        Routing::Proxied(_) => hook.listen(sim).await?,
    };
    let of = resource(kind).0;
    let configuration = json!({ "metadata": { "name": name }, "webhooks": [{
        "name": name, "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": client,
        "rules": [{
            "apiGroups": [of.group], "apiVersions": [of.version], "resources": [of.plural], "operations": ["CREATE", "UPDATE"],
        }],
    }] });
    let all = sim.objects("MutatingWebhookConfiguration", "");
    Ok(present_is_fine(all.create(configuration).await)?)
}

/// Answers for the webhook behind a Service, whose image does not run in the lab. It admits everything while the Service
/// has a ready pod, and is unavailable otherwise.
pub fn stand_in(sim: &Arc<Sim>, namespace: &str, service: &str) -> anyhow::Result<()> {
    let Routing::InProcess(hooks) = sim.network.routing() else {
        anyhow::bail!("a stand-in for a webhook needs the embedded API server");
    };
    let hook = Hook {
        sim: Arc::downgrade(sim),
        admit: |_, request| Box::pin(async move { Ok(Ok(request["object"].clone())) }),
    };
    let host = format!("{service}.{namespace}.svc");
    let (pods, services) = (
        sim.objects("Pod", namespace),
        sim.objects("Service", namespace),
    );
    let service = service.to_owned();
    let answer = move |request| {
        let (hook, pods, services) = (hook.clone(), pods.clone(), services.clone());
        let service = service.clone();
        async move {
            let service = services.get(&service).await.unwrap_or_default();
            let selector = json!({ "matchLabels": service["spec"]["selector"] });
            let serves = |pod: &Value| {
                selects(&selector, &pod["metadata"]["labels"])
                    && condition(pod, "Ready")["status"] == "True"
            };
            let pods = pods.list("").await.unwrap_or_default();
            if service.is_object() && pods.iter().any(serves) {
                return hook.answer(request).await;
            }
            let mut refusal = Response::new(Full::from("no endpoints available"));
            *refusal.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
            Ok(refusal)
        }
    };
    hooks.serve(&host, tower::service_fn(answer));
    Ok(())
}

#[derive(Clone)]
struct Hook {
    /// Weak, as the API server holds this and the simulators hold the API server.
    sim: std::sync::Weak<Sim>,
    admit: Admit,
}

impl Hook {
    /// Serves a real API server on a loopback port, and returns the `clientConfig`.
    async fn listen(self, sim: &Sim) -> anyhow::Result<Value> {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.context("opening a loopback port")?;
        let url = format!("https://{}/", listener.local_addr()?);
        let (tls, authority) = Tls::self_signed(&["127.0.0.1"])?;
        let acceptor: TlsAcceptor = super::kubelet::acceptor(tls)?;
        let serving = async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (hook, handshake) = (self.clone(), acceptor.accept(stream));
                tokio::spawn(async move {
                    let stream = TokioIo::new(handshake.await.ok()?);
                    let service = hyper::service::service_fn(move |r| hook.clone().answer(r));
                    let http = hyper::server::conn::http1::Builder::new();
                    http.serve_connection(stream, service).await.ok()
                });
            }
        };
        tokio::spawn(sim.shutdown.clone().run_until_cancelled_owned(serving));
        Ok(json!({ "url": url, "caBundle": BASE64_STANDARD.encode(authority) }))
    }

    async fn answer<B: Body>(
        self,
        request: Request<B>,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        let body = request.into_body().collect().await.ok();
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        let review: Value = serde_json::from_slice(&body).unwrap_or_default();
        let request = &review["request"];
        let verdict = match self.sim.upgrade() {
            Some(sim) => (self.admit)(sim, request.clone()).await,
            None => Err(SimError::Other("the lab has ended".into())),
        };
        let mut response = match verdict.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(object) if object == request["object"] => json!({ "allowed": true }),
            Ok(object) => {
                let patch = json!([{ "op": "add", "path": "/spec", "value": object["spec"] }]);
                json!({ "allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch.to_string()) })
            }
            Err(message) => {
                json!({ "allowed": false, "status": { "code": 422, "message": message } })
            }
        };
        response["uid"] = request["uid"].clone();
        let review = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response });
        let mut answer = Response::new(Full::new(Bytes::from(review.to_string())));
        let json = http::HeaderValue::from_static("application/json");
        answer
            .headers_mut()
            .insert(http::header::CONTENT_TYPE, json);
        Ok(answer)
    }
}
