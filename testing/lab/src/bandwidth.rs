//! The bandwidth of the link and of each node's disks, which the transfers of all engines share.
//!
//! Only byte counts move, and they are computed when they are read, so neither size nor duration costs processor time.
//! Shares are max-min fair: what a transfer cannot use goes to the others. Faults are the caller's to apply: it pauses or
//! drops a transfer whose link is cut.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::profile::Profile;
use crate::topology::peer_of;

/// Amounts are kept in billionths of a byte, so that a rate times nanoseconds is exact.
const NANO: u128 = 1_000_000_000;

/// Something with a limited bandwidth.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// The link, in the direction away from this site.
    Link(String),
    /// The disks of this node.
    Disks(String),
}

impl Channel {
    /// What a site sends through: replication to its peer, and uploads to an object store.
    pub fn link_from(site: &str) -> Self {
        Self::Link(site.into())
    }

    /// What a site receives through.
    pub fn link_to(site: &str) -> Self {
        Self::link_from(peer_of(site))
    }

    /// The disks of a node. Its name is unique in the lab.
    pub fn disks(node: &str) -> Self {
        Self::Disks(node.into())
    }
}

/// All transfers of a lab. Clones share them. The default has no limits.
#[derive(Clone, Default)]
pub struct Bandwidth {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

impl Bandwidth {
    /// With the rates of a profile.
    pub fn new(profile: Profile) -> Self {
        let state = State {
            link_rate: profile.figures().link_rate,
            disk_rate: profile.figures().disk_rate,
            ..State::default()
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            changed: Arc::default(),
        }
    }

    /// Changes the bytes per second of the link.
    pub fn set_link_rate(&self, rate: Option<u64>) {
        self.change(|state| state.link_rate = rate);
    }

    /// Starts to move `bytes` through all of `path`, with at most `cap` bytes per second. Without any limit, it is done at once.
    pub fn start(&self, path: &[Channel], bytes: u64, cap: Option<u64>) -> Transfer {
        let id = self.change(|state| {
            let flow = Flow {
                path: path.to_vec(),
                cap,
                left: u128::from(bytes) * NANO,
                ..Flow::default()
            };
            state.last_id += 1;
            state.flows.insert(state.last_id, flow);
            state.last_id
        });
        Transfer {
            bandwidth: self.clone(),
            id,
        }
    }

    fn now(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.advance(Instant::now());
        state
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.now();
        state.stale = true;
        let result = change(&mut state);
        self.changed.notify_waiters();
        result
    }
}

/// Bytes on their way. They move whether or not the transfer is polled. Dropping it frees its share.
pub struct Transfer {
    bandwidth: Bandwidth,
    id: u64,
}

impl Transfer {
    /// The bytes that have arrived.
    pub fn done(&self) -> u64 {
        self.with_flow(|flow| (flow.done / NANO) as u64)
    }

    /// The bytes that have not.
    pub fn left(&self) -> u64 {
        self.with_flow(|flow| flow.left.div_ceil(NANO) as u64)
    }

    /// The bytes that have arrived since the last call: what a simulator with ticks may copy now.
    pub fn take(&self) -> u64 {
        self.with_flow(|flow| {
            let done = (flow.done / NANO) as u64;
            done - std::mem::replace(&mut flow.taken, done)
        })
    }

    /// Its present share in bytes per second.
    pub fn rate(&self) -> u64 {
        self.bandwidth.now().share();
        self.with_flow(|flow| flow.rate)
    }

    /// The time left at its present share, or `None` if it stands still.
    pub fn time_left(&self) -> Option<Duration> {
        self.bandwidth.now().share();
        self.with_flow(|flow| flow.time_left())
    }

    /// Adds bytes to move, also after it has finished.
    pub fn add(&self, bytes: u64) {
        self.change(|flow| flow.left += u128::from(bytes) * NANO);
    }

    /// Sets the bytes still to move. With `u64::MAX` and a cap, it is a steady load.
    pub fn set_left(&self, bytes: u64) {
        self.change(|flow| flow.left = u128::from(bytes) * NANO);
    }

    /// Changes its own limit in bytes per second.
    pub fn set_cap(&self, cap: Option<u64>) {
        self.change(|flow| flow.cap = cap);
    }

    /// Stops or resumes it. A paused transfer takes no share.
    pub fn set_paused(&self, paused: bool) {
        self.change(|flow| flow.paused = paused);
    }

    /// Waits until no bytes are left. Cancelling the wait does not stop the transfer.
    pub async fn finished(&self) {
        const LONGEST_SLEEP: Duration = Duration::from_secs(86_400);
        loop {
            let changed = self.bandwidth.changed.notified();
            // The end of any transfer may speed this one up.
            let next = self.bandwidth.now().next_end();
            if self.left() == 0 {
                return;
            }
            let sleep = next.unwrap_or(LONGEST_SLEEP).min(LONGEST_SLEEP);
            let _ = tokio::time::timeout(sleep, changed).await;
        }
    }

    /// Waits at most `interval`, and returns whether it has finished. Loop over it to report progress.
    pub async fn finished_within(&self, interval: Duration) -> bool {
        tokio::time::timeout(interval, self.finished())
            .await
            .is_ok()
    }

    fn with_flow<T>(&self, access: impl FnOnce(&mut Flow) -> T) -> T {
        access(self.bandwidth.now().flow(self.id))
    }

    fn change(&self, change: impl FnOnce(&mut Flow)) {
        let mut state = self.bandwidth.now();
        let flow = state.flow(self.id);
        let (demand, left) = ((flow.is_active(), flow.cap), flow.left);
        change(flow);
        let ends_sooner = flow.left < left;
        let reshare = demand != (flow.is_active(), flow.cap);
        state.stale |= reshare;
        if reshare || ends_sooner {
            self.bandwidth.changed.notify_waiters();
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.set_left(0);
        self.bandwidth.now().flows.remove(&self.id);
    }
}

#[derive(Default)]
struct Flow {
    path: Vec<Channel>,
    cap: Option<u64>,
    paused: bool,
    left: u128,
    done: u128,
    taken: u64,
    rate: u64,
}

impl Flow {
    fn is_active(&self) -> bool {
        self.left > 0 && !self.paused
    }

    fn time_left(&self) -> Option<Duration> {
        if self.left > 0 && self.rate == 0 {
            return None;
        }
        let nanos = self.left.div_ceil(self.rate.max(1).into());
        Some(Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX)))
    }

    fn deliver(&mut self, amount: u128) {
        let amount = amount.min(self.left);
        self.left -= amount;
        self.done += amount;
    }
}

#[derive(Default)]
struct State {
    link_rate: Option<u64>,
    disk_rate: Option<u64>,
    flows: BTreeMap<u64, Flow>,
    last_id: u64,
    /// The time up to which the flows have moved.
    at: Option<Instant>,
    /// Whether the shares must be computed again. Many changes at one instant cost one computation.
    stale: bool,
}

impl State {
    fn capacity(&self, channel: &Channel) -> Option<u64> {
        match channel {
            Channel::Link(_) => self.link_rate,
            Channel::Disks(_) => self.disk_rate,
        }
    }

    /// A flow, which is completed first if nothing limits it.
    fn flow(&mut self, id: u64) -> &mut Flow {
        let is_free = self.flows[&id]
            .path
            .iter()
            .all(|c| self.capacity(c).is_none());
        let flow = self
            .flows
            .get_mut(&id)
            .expect("it lives as long as its transfer");
        if is_free && flow.cap.is_none() && flow.is_active() {
            flow.deliver(flow.left);
            flow.rate = 0;
        }
        flow
    }

    fn next_end(&mut self) -> Option<Duration> {
        self.share();
        let active = self.flows.values().filter(|flow| flow.is_active());
        active.filter_map(Flow::time_left).min()
    }

    fn advance(&mut self, now: Instant) {
        let mut elapsed = now.saturating_duration_since(self.at.replace(now).unwrap_or(now));
        while !elapsed.is_zero() {
            let Some(next) = self.next_end() else { return };
            let step = next.min(elapsed);
            for flow in self.flows.values_mut() {
                flow.deliver(u128::from(flow.rate) * step.as_nanos());
            }
            self.stale |= step == next;
            elapsed -= step;
        }
    }

    /// Gives the flows at the tightest limit their equal share, and repeats with the other flows and what is left.
    fn share(&mut self) {
        if !std::mem::take(&mut self.stale) {
            return;
        }
        let mut open: Vec<_> = self.flows.iter().filter(|(_, f)| f.is_active()).collect();
        // For each channel: the bandwidth that is left, and how many flows still need a share.
        let mut room: BTreeMap<&Channel, (u64, u64)> = BTreeMap::new();
        for channel in open.iter().flat_map(|&(_, flow)| &flow.path) {
            if let Some(capacity) = self.capacity(channel) {
                room.entry(channel).or_insert((capacity, 0)).1 += 1;
            }
        }
        let mut rates = BTreeMap::new();
        while !open.is_empty() {
            let limit = |flow: &Flow| {
                let channels = flow.path.iter().filter_map(|channel| room.get(channel));
                let shares = channels.map(|(free, flows)| free / flows);
                shares.chain(flow.cap).min().unwrap_or(u64::MAX)
            };
            let level = open.iter().map(|(_, flow)| limit(flow)).min().unwrap_or(0);
            let (limited, others): (Vec<_>, Vec<_>) =
                open.into_iter().partition(|(_, flow)| limit(flow) == level);
            open = others;
            for (id, flow) in limited {
                rates.insert(*id, level);
                for channel in &flow.path {
                    if let Some((free, flows)) = room.get_mut(channel) {
                        *free -= level;
                        *flows -= 1;
                    }
                }
            }
        }
        for (id, flow) in &mut self.flows {
            flow.rate = rates.get(id).copied().unwrap_or(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::{MIB, TIB};
    use crate::scenario::pass;

    const LINK: u64 = 125_000_000;

    fn link() -> (Bandwidth, [Channel; 1]) {
        (
            Bandwidth::new(Profile::Production),
            [Channel::link_from("east")],
        )
    }

    #[tokio::test(start_paused = true)]
    async fn what_a_transfer_cannot_use_goes_to_the_others() {
        let (bandwidth, link) = link();
        let disks = Channel::disks("west-1");
        let transfers = [
            bandwidth.start(&link, TIB, Some(5_000_000)),
            bandwidth.start(&link, TIB, None),
            bandwidth.start(&[Channel::link_to("west"), disks.clone()], TIB, None),
            bandwidth.start(&[disks], TIB, None),
            bandwidth.start(&[Channel::link_from("west")], TIB, None),
        ];
        let rates = [
            5_000_000,
            60_000_000,
            60_000_000,
            250 * MIB - 60_000_000,
            LINK,
        ];
        assert_eq!(transfers.each_ref().map(Transfer::rate), rates);
        for _ in 0..2 {
            pass(1).await;
            assert_eq!(transfers.each_ref().map(Transfer::take), rates);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_speeds_up_when_others_end_or_are_dropped() {
        let ((bandwidth, link), start) = (link(), Instant::now());
        let long = bandwidth.start(&link, 36_000 * LINK, None);
        let _short = bandwidth.start(&link, 1000 * LINK, None);
        let dropped = bandwidth.start(&link, 4 * TIB, None);
        tokio::spawn(async move { dropped.finished_within(Duration::from_secs(300)).await });
        long.finished().await;
        assert_eq!(start.elapsed().as_secs(), 36_000 + 1000 + 100);
        assert_eq!(long.done(), 36_000 * LINK);
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_or_idle_transfer_takes_no_share_and_saves_none_up() {
        let (bandwidth, link) = link();
        let [paused, idle, busy] = [TIB, 0, TIB].map(|bytes| bandwidth.start(&link, bytes, None));
        paused.set_paused(true);
        pass(10).await;
        idle.add(TIB);
        pass(2).await;
        assert_eq!((paused.done(), paused.time_left()), (0, None));
        assert_eq!((idle.done(), busy.done()), (LINK, 11 * LINK));
    }

    #[tokio::test(start_paused = true)]
    async fn without_limits_a_transfer_is_done_at_once() {
        let transfer = Bandwidth::new(Profile::Quick).start(&link().1, 4 * TIB, None);
        assert_eq!((transfer.done(), transfer.left()), (4 * TIB, 0));
    }
}
