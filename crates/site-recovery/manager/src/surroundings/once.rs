//! Lets the VMs that share an object share the requests for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use farshore_runtime::frame::lock;
use tokio::sync::OnceCell;

/// The first result for each key.
pub(super) struct Once<K, V>(Mutex<BTreeMap<K, Arc<OnceCell<V>>>>);

impl<K, V> Default for Once<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, V: Clone> Once<K, V> {
    /// Runs `make` only for a new key. Who asks meanwhile waits for it.
    pub async fn get(&self, key: K, make: impl Future<Output = V>) -> V {
        let cell = lock(&self.0).entry(key).or_default().clone();
        cell.get_or_init(|| make).await.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::Once;

    #[tokio::test]
    async fn a_key_is_worked_out_once_although_two_ask_at_a_time() {
        let once = Once::default();
        let slowly = async |value: u8| {
            tokio::task::yield_now().await;
            value
        };
        let found = futures::join!(
            once.get("a", slowly(1)),
            once.get("a", slowly(2)),
            once.get("b", slowly(3))
        );
        assert_eq!(found, (1, 1, 3));
    }
}
