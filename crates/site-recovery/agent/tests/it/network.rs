//! Addresses, ports and probes, on this machine's loopback interface.

use farshore_agent::kernel::Network;
use farshore_needs::needs;
use farshore_site_recovery_core::drbd::model::{Conflict, Series};
use tokio::net::TcpListener;

use crate::node::Node;

#[needs(drbdadm)]
#[tokio::test]
async fn a_port_or_a_minor_that_anything_has_is_a_conflict_and_a_refusal_is_an_answer() {
    let node = Node::with(Series::V9);
    let host = node.host().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    assert_eq!(host.conflict(address, 10).await, Some(Conflict::Port));
    host.probe(Some(address.ip()), address).await.unwrap();

    // Bound, so that no other test gets the port, and not listening.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((address.ip(), 0).into()).unwrap();
    host.probe(None, socket.local_addr().unwrap())
        .await
        .unwrap();

    let free = (address.ip(), 0).into();
    assert_eq!(host.conflict(free, 10).await, None);
    node.write("sys/class/block/drbd10/size", "0\n");
    assert_eq!(host.conflict(free, 10).await, Some(Conflict::Minor));
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_addresses_are_the_local_ones_that_another_site_could_reach() {
    let node = Node::with(Series::V9);
    let leaf = |address: &str, route: &str| format!("     |-- {address}\n        {route}\n");
    let table = [
        leaf("10.1.0.0", "/24 link UNICAST"),
        leaf("10.1.0.7", "/32 host LOCAL"),
        leaf("10.1.0.255", "/32 link BROADCAST"),
        leaf("127.0.0.1", "/32 host LOCAL"),
        leaf("169.254.0.2", "/32 host LOCAL"),
    ]
    .concat();
    node.write(
        "proc/net/fib_trie",
        &format!("Main:\n{table}Local:\n{table}"),
    );
    node.write(
        "proc/net/if_inet6",
        "00000000000000000000000000000001 01 80 10 80       lo\n\
         fe800000000000000000000000000002 02 40 20 80     eth0\n\
         fd000000000000000000000000000007 02 40 00 80     eth0\n",
    );
    let addresses = node.host().await.addresses();
    assert_eq!(
        Vec::from_iter(addresses.iter().map(ToString::to_string)),
        ["10.1.0.7", "fd00::7"]
    );
}
