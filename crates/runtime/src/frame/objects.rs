//! Reads of one kind, decoded.

use std::marker::PhantomData;
use std::ops::Deref;

use farshore_common::Seen;
use serde::de::DeserializeOwned;

use super::Result;
use super::requests::{Requests, UNSERVED, decode};
use crate::controller::ReconcileError;

/// The objects of one kind in one place, read as `T`. The writes are those of [`Requests`].
pub struct Objects<T>(Requests, PhantomData<fn() -> T>);

impl<T> From<Requests> for Objects<T> {
    fn from(requests: Requests) -> Self {
        Self(requests, PhantomData)
    }
}

impl<T> Deref for Objects<T> {
    type Target = Requests;

    fn deref(&self) -> &Requests {
        &self.0
    }
}

impl<T: DeserializeOwned + Send> Objects<T> {
    /// One object; None if the server says that there is none.
    pub async fn get(&self, name: &str) -> Result<Option<T>> {
        self.0.read(name).await?.map(decode).transpose()
    }

    /// One object; an error names it if there is none.
    pub async fn require(&self, name: &str) -> Result<T> {
        let missing = || {
            ReconcileError::new(format!(
                "{} does not exist; create it",
                self.0.describe(name)
            ))
        };
        self.get(name).await?.ok_or_else(missing)
    }

    /// All that a label selector selects; "" selects all.
    pub async fn list(&self, selector: &str) -> Result<Vec<T>> {
        let mut all = Vec::new();
        let mut keep = |object| decode(object).map(|object| all.push(object));
        self.0.each(selector, &mut keep).await?;
        Ok(all)
    }

    /// As [`Self::list`], of a kind that is optional: a server that does not serve it has none.
    pub async fn list_if_served(&self, selector: &str) -> Result<Vec<T>> {
        let mut all = Vec::new();
        let mut keep = |object| decode(object).map(|object| all.push(object));
        self.0.pages(selector, &[UNSERVED], &mut keep).await?;
        Ok(all)
    }

    /// As [`Self::get`], with an error as Unknown.
    pub async fn look(&self, name: &str) -> Seen<T> {
        match self.get(name).await {
            Ok(found) => found.map_or(Seen::Absent, Seen::Present),
            Err(error) => Seen::Unknown(error.0),
        }
    }

    /// As [`Self::list`], with an error as Unknown. Never Absent.
    pub async fn look_all(&self, selector: &str) -> Seen<Vec<T>> {
        self.list(selector)
            .await
            .map_or_else(|error| Seen::Unknown(error.0), Seen::Present)
    }
}
