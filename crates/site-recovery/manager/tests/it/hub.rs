//! What a lost site costs the reconcilers that ask it.

use std::cell::Cell;
use std::time::Duration;

use farshore_common::Seen;
use farshore_manager::hub::Hub;
use futures::StreamExt;
use tokio::time::sleep;

use crate::world::{Fate, World};

#[tokio::test(start_paused = true)]
async fn a_site_that_fails_slowly_keeps_one_vm_waiting_at_a_time() {
    let world = World::new().await;
    let hub = Hub::new(&world.process(&Fate::default())).unwrap();
    let east = &hub.read_zone().await.unwrap().unwrap().spec.clusters[0];
    for seconds in [1, 3, 5] {
        let asked = Cell::new(0);
        let in_vain = async |_: &kube::Client| {
            asked.set(asked.get() + 1);
            sleep(Duration::from_secs(seconds)).await;
            Seen::<()>::Unknown("no route to host".into())
        };
        for expected in [8, 1] {
            let vms = futures::stream::iter(0..1000).map(|_| hub.ask(east, &in_vain));
            vms.buffer_unordered(8).count().await;
            assert_eq!(asked.take(), expected, "failing after {seconds} s");
            sleep(Duration::from_secs(5)).await;
        }
        let (back, _) = hub.ask(east, async |_| Seen::Present(())).await;
        assert_eq!(back, Seen::Present(()));
    }
}
