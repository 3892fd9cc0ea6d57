//! Addresses of pods. Those of one cluster have one network, as in a real one.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use kube::ResourceExt;
use kube::api::DynamicObject;

/// The addresses that pods of one cluster have, by the pods' UIDs.
#[derive(Default)]
pub struct Addresses {
    /// Second number of the cluster's network.
    network: u8,
    given: Mutex<(u16, BTreeMap<String, u16>)>,
}

impl Addresses {
    /// Of the cluster at this place.
    pub fn of_cluster(index: usize) -> Self {
        Self {
            network: 100 + u8::try_from(index).unwrap_or_default(),
            given: Mutex::default(),
        }
    }

    /// The address of a pod, the same for as long as it lives.
    pub fn of(&self, pod: &DynamicObject) -> String {
        let mut given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
        let (last, all) = &mut *given;
        let number = *all.entry(pod.uid().unwrap_or_default()).or_insert_with(|| {
            *last = last.wrapping_add(1).max(1);
            *last
        });
        let [high, low] = number.to_be_bytes();
        format!("10.{}.{high}.{low}", self.network)
    }

    /// A pod from a recording has this address already. One of another network is ignored.
    pub(crate) fn reserve(&self, uid: &str, address: std::net::Ipv4Addr) {
        let [_, network, high, low] = address.octets();
        if network == self.network {
            let mut given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
            let number = u16::from_be_bytes([high, low]);
            given.0 = given.0.max(number);
            given.1.insert(uid.into(), number);
        }
    }

    /// The pod is gone.
    pub fn forget(&self, uid: &str) {
        let mut given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
        given.1.remove(uid);
    }
}
