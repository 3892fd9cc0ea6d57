//! The hub, as one user reaches it.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_client::rest;
use farshore_common::text::is_name;
use farshore_runtime::frame::kubeconfig;
use kube::{Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::{ApiError, Result};
use crate::settings::Server;
use crate::{Console, NAME};

/// Timeout of a SelfSubjectReview, and so how soon an unreachable hub is noticed.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// A kind that has a Rust type.
pub trait Kind: Resource<DynamicType = ()> + DeserializeOwned {}
impl<K: Resource<DynamicType = ()> + DeserializeOwned> Kind for K {}

/// A client with a user's token, and who the hub has said that is.
#[derive(Clone)]
pub struct Hub {
    pub client: Client,
    pub user: Arc<str>,
    /// SHA-256 of the token: what it may see is kept under this.
    pub fingerprint: Vec<u8>,
}

pub fn sha256(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes.as_ref())
        .as_ref()
        .into()
}

/// The path of a kind's objects in a namespace, or in all.
pub fn collection<K: Kind>(namespace: Option<&str>) -> Result<String> {
    namespace.map(checked).transpose()?;
    Ok(K::url_path(&(), namespace))
}

/// The path of an object.
pub fn path<K: Kind>(namespace: &str, name: &str) -> Result<String> {
    Ok(format!(
        "{}/{}",
        collection::<K>(Some(namespace))?,
        checked(name)?
    ))
}

fn checked(name: &str) -> Result<&str> {
    let refusal = || {
        ApiError::invalid(
            "A name consists of lower-case letters and digits, with '-' or '.' between them.",
        )
    };
    Some(name).filter(|name| is_name(name)).ok_or_else(refusal)
}

/// An object of the hub as its type.
pub fn parse<T: DeserializeOwned>(object: Value) -> Result<T> {
    serde_json::from_value(object).map_err(|why| {
        ApiError::new(http::StatusCode::BAD_GATEWAY, format!("The hub sent an unreadable response: {why}. Use the same version for the console and the operators."))
    })
}

impl Console {
    /// A client of a server that the administrator has named. It sends `token` if there is one, and nothing else.
    pub async fn client(&self, server: &Server, token: Option<&str>) -> Result<Client> {
        let authority = server
            .authority
            .as_ref()
            .map(|pem| BASE64_STANDARD.encode(pem));
        let cluster = json!({"server": server.url, "certificate-authority-data": authority});
        let file = kubeconfig(&cluster, &json!({"token": token}));
        let made = self.connector.connect(&file, NAME).await;
        made.map_err(|why| {
            ApiError::unavailable(format!(
                "The console's settings for {} are invalid: {why}.",
                server.url
            ))
        })
    }

    /// Fails unless the hub knows the token.
    pub async fn hub_as(&self, token: &str) -> Result<Hub> {
        let mut hub = self.hub_of("".into(), token).await?;
        hub.user = hub.who().await?.into();
        Ok(hub)
    }

    /// Does not check that the token is this user's.
    pub async fn hub_of(&self, user: Arc<str>, token: &str) -> Result<Hub> {
        // Without a token the hub would take the console for its anonymous user.
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(ApiError::logged_out(
                "The token is invalid: it must be one word of printable ASCII characters.",
            ));
        }
        let client = self.client(&self.settings.hub, Some(token)).await?;
        Ok(Hub {
            client,
            user,
            fingerprint: sha256(token),
        })
    }
}

impl Hub {
    /// Asks the hub whose token this is. Every user may.
    pub async fn who(&self) -> Result<String> {
        let user = self.user_info().await?;
        let name = user["username"].as_str();
        name.map(Into::into)
            .ok_or_else(|| ApiError::logged_out("The hub returned no user for this token."))
    }

    /// The token's user, with its groups.
    pub async fn user_info(&self) -> Result<Value> {
        let late = |_| {
            ApiError::unavailable(format!(
                "The hub is unreachable: timed out after {} s.",
                REVIEW_TIMEOUT.as_secs()
            ))
        };
        let asked = tokio::time::timeout(REVIEW_TIMEOUT, rest::user_info(&self.client));
        Ok(asked.await.map_err(late)??)
    }

    pub async fn read(&self, path: &str) -> Result<Value> {
        Ok(rest::get(&self.client, path).await?)
    }

    pub async fn get<K: Kind>(&self, namespace: &str, name: &str) -> Result<K> {
        parse(self.read(&path::<K>(namespace, name)?).await?)
    }

    pub async fn list<K: Kind>(&self, namespace: Option<&str>, labels: &str) -> Result<Vec<K>> {
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("labelSelector", labels)
            .finish();
        let mut list = self
            .read(&format!("{}?{query}", collection::<K>(namespace)?))
            .await?;
        parse(list["items"].take())
    }

    /// `object` needs only `metadata` and `spec`.
    pub async fn create<K: Kind>(&self, namespace: &str, object: Value) -> Result<Value> {
        let path = format!("{}?fieldManager={NAME}", collection::<K>(Some(namespace))?);
        let made = rest::create(&self.client, &path, &typed::<K>(object)).await;
        made.map_err(may_have_arrived)
    }

    pub async fn patch<K: Kind>(
        &self,
        namespace: &str,
        name: &str,
        patch: &Value,
    ) -> Result<Value> {
        let path = format!("{}?fieldManager={NAME}", path::<K>(namespace, name)?);
        rest::patch(&self.client, &path, patch)
            .await
            .map_err(may_have_arrived)
    }
}

/// Adds `apiVersion` and `kind`.
pub fn typed<K: Kind>(mut object: Value) -> Value {
    object["apiVersion"] = K::api_version(&()).into();
    object["kind"] = K::kind(&()).into();
    object
}

/// A write without an answer is not known to have failed.
pub fn may_have_arrived(error: kube::Error) -> ApiError {
    let mut error = ApiError::from(error);
    if error.is(http::StatusCode::SERVICE_UNAVAILABLE) {
        error.message += " The change may still have been applied. Check before you retry.";
    }
    error
}
