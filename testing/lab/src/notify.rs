//! A notifier that wakes its waiters in the order of their arrival. `tokio::sync::watch` wakes them in random order,
//! which a repeatable simulation cannot have.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// Counts notifications, and wakes waiters in order.
#[derive(Default)]
pub struct OrderedNotify {
    count: AtomicU64,
    waiters: Notify,
}

impl OrderedNotify {
    /// Wakes all waiters.
    pub fn notify(&self) {
        self.count.fetch_add(1, Ordering::SeqCst);
        self.waiters.notify_waiters();
    }

    /// The number of notifications.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    /// Waits until there were more notifications than this.
    pub async fn beyond(&self, seen: u64) {
        Listener {
            changes: self,
            seen,
        }
        .next()
        .await;
    }

    /// Subscribes to all later notifications.
    pub fn listen(&self) -> Listener<'_> {
        Listener {
            changes: self,
            seen: self.count(),
        }
    }
}

/// A subscription.
pub struct Listener<'a> {
    changes: &'a OrderedNotify,
    seen: u64,
}

impl Listener<'_> {
    /// Waits for a notification since the last one received.
    pub async fn next(&mut self) {
        let notified = self.changes.waiters.notified();
        let now = self.changes.count.load(Ordering::SeqCst);
        if now == self.seen {
            notified.await;
        }
        self.seen = self.changes.count.load(Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiters_are_woken_in_order() {
        let changes = Arc::new(OrderedNotify::default());
        let order = Arc::new(std::sync::Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for n in 0..20 {
            let (changes, order) = (changes.clone(), order.clone());
            tasks.push(tokio::spawn(async move {
                changes.listen().next().await;
                order.lock().unwrap().push(n);
            }));
        }
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        changes.notify();
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(*order.lock().unwrap(), (0..20).collect::<Vec<_>>());
    }

    #[tokio::test(start_paused = true)]
    async fn a_notification_between_two_waits_is_not_missed() {
        let changes = OrderedNotify::default();
        let mut listener = changes.listen();
        changes.notify();
        listener.next().await;
    }
}
