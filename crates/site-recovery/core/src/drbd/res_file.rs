//! The `.res` file of a DRBD resource, as drbdadm reads it (drbd.conf(5)).

use super::model::{Host, ResourceConfig, Series};

/// The rates of a resync that drbdadm takes, in KiB/s.
const LEAST_MAX_RATE: i64 = 250;
const GREATEST_RATE: i64 = 4_194_304;

/// Strict mode. It takes a number: with `all` or `majority`, a peer that left in order no longer counts, and the Primary
/// would go on alone. There is no `on-suspended-primary-outdated force-secondary`: that demotion would report held writes
/// as successful to a guest that still runs.
const QUORUM: &str = "quorum 2; on-no-quorum suspend-io; ";
/// A connected peer counts for [`QUORUM`] also without a disk, and during a resync.
const TWO_COPIES: &str = "quorum-minimum-redundancy 2; ";

/// 4 MiB each. Writes outside the extents in the log first write metadata; after a crash of the Primary, all in it are
/// compared. This is near the most that the default size of the log holds.
const ACTIVITY_LOG_EXTENTS: u32 = 6007;
/// Pages that the peer buffers, and writes between two barriers. DRBD's default of 2,048 limits a fast link.
const BUFFERS: u32 = 8000;
/// What a sync has requested and not yet received, equal blocks included. With a round trip of 5 ms, it allows 800 MiB/s.
const SYNC_IN_FLIGHT: &str = "4M";
/// With this rate, a sync requests that much at once. From DRBD's default it begins with small requests, which cost more.
/// `c-max-rate` still applies.
const SYNC_START_RATE: &str = "40M";

/// Prints a resource as a file that stands alone (`drbdadm -c FILE`): one bad file among several that are read together
/// fails every command for all of them. `usage-count no` keeps drbdadm from asking the network, and its own 5 s for a
/// command are less than DRBD takes to find that a peer is gone.
///
/// Nothing promotes but an order to do so, and no split brain resolves itself. There is no `fencing`: it needs a handler
/// on the host, outside of the agent's container, and [`super::history`] does its work.
///
/// Checksums keep a sync from sending and allocating what the replica has already, zeros included, on any storage.
/// `rs-discard-granularity` would either take a discarded block for zeros, which not all storage guarantees, or write
/// zeros, which allocates a thin logical volume.
pub fn render(r: &ResourceConfig, series: Series) -> String {
    let hosts = ordered(r);
    let (auto_promote, rr_conflict, mesh) = match series {
        Series::V84 => ("", "disconnect", String::new()),
        Series::V9 => {
            let [first, second] = hosts.map(|h| quoted(&h.cluster));
            let mesh = format!("    connection-mesh {{ hosts {first} {second}; }}\n");
            ("auto-promote no; ", "retry-connect", mesh)
        }
    };
    let quorum = match series {
        Series::V9 if r.strict && r.two_copies => [QUORUM, TWO_COPIES].concat(),
        Series::V9 if r.strict => QUORUM.into(),
        _ => String::new(),
    };
    format!(
        "\
global {{ usage-count no; cmd-timeout-short 30; }}

resource {name} {{
    options {{ {auto_promote}on-no-data-accessible suspend-io; {quorum}}}
    disk {{ on-io-error detach; al-extents {ACTIVITY_LOG_EXTENTS}; resync-rate {SYNC_START_RATE}; c-plan-ahead 20; c-fill-target {SYNC_IN_FLIGHT}; c-min-rate {min_rate}k; c-max-rate {max_rate}k; }}
    net {{
        protocol {protocol};{tls}
        max-buffers {BUFFERS};
        max-epoch-size {BUFFERS};
        cram-hmac-alg sha256;
        shared-secret {secret};
        after-sb-0pri disconnect;
        after-sb-1pri disconnect;
        after-sb-2pri disconnect;
        rr-conflict {rr_conflict};
        ping-int {ping_int};
        ping-timeout {ping_timeout};
        connect-int {connect_int};
        timeout {timeout};
        verify-alg {verify};
        csums-alg {csums};
    }}
{sides}{mesh}}}
",
        name = quoted(&r.name),
        min_rate = r.resync_rate.min_kibps.clamp(0, GREATEST_RATE),
        max_rate = match r.resync_rate.max_kibps {
            // Unlimited: DRBD's own default of 100 MiB/s would be a limit.
            0 => GREATEST_RATE,
            rate => rate.clamp(LEAST_MAX_RATE, GREATEST_RATE),
        },
        protocol = r.protocol,
        // Also for 8.4, which then refuses the file and cannot connect in clear text.
        tls = if r.tls { " tls yes;" } else { "" },
        secret = quoted(r.shared_secret.reveal()),
        ping_int = r.net.ping_interval_seconds,
        ping_timeout = r.net.ping_timeout_tenths,
        connect_int = r.net.connect_interval_seconds,
        timeout = r.net.timeout_tenths,
        verify = quoted(&r.net.verify_algorithm),
        csums = quoted(&r.net.csums_algorithm),
        sides = hosts.map(|host| side(r, host, series)).concat(),
    )
}

/// The parser wants devices in the peer's section too; each node uses those of its own alone. The metadata is flexible,
/// a device for each volume: an index would take 128 MiB, and inside the quotes be a part of the device's name.
fn side(r: &ResourceConfig, host: &Host, series: Series) -> String {
    let node_id = match series {
        Series::V84 => String::new(),
        Series::V9 => format!("        node-id {};\n", host.node_id),
    };
    let address = match host.address.parse::<std::net::Ipv6Addr>() {
        // As drbdsetup prints it, or `adjust` would take it for another.
        Ok(address) => format!("ipv6 [{address}]"),
        Err(_) => match host.address.parse::<std::net::Ipv4Addr>() {
            Ok(address) => format!("ipv4 {address}"),
            // drbdadm then refuses the file, instead of reading the value as syntax.
            Err(_) => format!("ipv4 {}", quoted(&host.address)),
        },
    };
    format!(
        "    on {} {{
{node_id}        address {address}:{};
        volume 0 {{ device minor {}; disk {}; meta-disk {}; }}
    }}
",
        quoted(&host.cluster),
        host.port,
        r.minor,
        quoted(&r.disk),
        quoted(&r.meta_disk)
    )
}

/// By node id, so that both nodes write the same order.
fn ordered(r: &ResourceConfig) -> [&Host; 2] {
    if r.local.node_id <= r.peer.node_id {
        [&r.local, &r.peer]
    } else {
        [&r.peer, &r.local]
    }
}

/// A keyword or a `:` unquoted would fail; inside quotes only backslash and quote are special. The format cannot hold
/// a control character: [`super::node::problems`] refuses it in a user's value, and here it cannot end the line.
fn quoted(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", text.replace(char::is_control, "?"))
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_api::drbd::Protocol;

    use super::*;
    use crate::drbd::model::Secret;

    fn config() -> ResourceConfig {
        let host = |cluster: &str, node: &str, node_id, address: &str| Host {
            cluster: cluster.into(),
            node: node.into(),
            node_id,
            address: address.into(),
            port: 7003,
        };
        ResourceConfig {
            name: "drbd-shop-db01-1a2b3c4d".into(),
            owner: "u1".into(),
            minor: 1003,
            protocol: Protocol::C,
            shared_secret: Secret::from("a \"quoted\" \\ one"),
            local: host("west", "west-1", 1, "fd00::2"),
            peer: host("east", "east-1", 0, "fd00::1"),
            disk: "/dev/disk/by-id/data".into(),
            meta_disk: "/dev/disk/by-id/meta".into(),
            size_bytes: 1 << 30,
            net: Default::default(),
            resync_rate: Default::default(),
            strict: false,
            term: None,
            two_copies: false,
            tls: false,
        }
    }

    #[test]
    fn a_file_is_printed_as_drbdadm_reads_it() {
        insta::assert_snapshot!("drbd-9", render(&config(), Series::V9));
        let mut config = config();
        (config.local.address, config.peer.address) = ("10.2.0.1".into(), "10.1.0.1".into());
        insta::assert_snapshot!("drbd-84", render(&config, Series::V84));
    }

    #[test]
    fn an_activity_log_is_kept_as_an_earlier_file_has_it() {
        use crate::migrate::node::with_activity_log_of;
        let new = render(&config(), Series::V9);
        let kept = with_activity_log_of("disk { on-io-error detach; }", &new);
        assert!(!kept.contains("al-extents") && kept.contains("max-buffers"));
        assert_eq!(with_activity_log_of(&kept, &new), kept);
        assert_eq!(with_activity_log_of(&new, &new), new);
        assert_eq!(with_activity_log_of("resource {", &new), new);
    }

    #[test]
    fn strict_mode_adds_quorum_on_drbd_9_alone() {
        let strict = ResourceConfig {
            strict: true,
            two_copies: true,
            ..config()
        };
        let file = render(&strict, Series::V9);
        assert!(file.contains("quorum 2; on-no-quorum suspend-io;"));
        assert!(file.contains("quorum-minimum-redundancy 2;"));
        let rest = file.replace(QUORUM, "").replace(TWO_COPIES, "");
        assert_eq!(rest, render(&config(), Series::V9));
        assert_eq!(render(&strict, Series::V84), render(&config(), Series::V84));
    }

    #[test]
    fn no_value_leaves_its_quotes_or_its_line() {
        let hostile = "\\\"; }\nhandlers { fence-peer reboot; } #\\";
        let mut r = config();
        r.shared_secret = Secret::from(hostile);
        for value in [
            &mut r.name,
            &mut r.disk,
            &mut r.meta_disk,
            &mut r.local.cluster,
            &mut r.peer.address,
            &mut r.net.verify_algorithm,
            &mut r.net.csums_algorithm,
        ] {
            *value = hostile.into();
        }
        for series in [Series::V84, Series::V9] {
            let file = render(&r, series);
            assert_eq!(
                file.lines().count(),
                render(&config(), series).lines().count()
            );
            let unescaped = file.replace(r"\\", "").replace("\\\"", "");
            let syntax: String = unescaped.split('"').step_by(2).collect();
            assert!(
                !syntax.contains("handlers") && !syntax.contains('#'),
                "{file}"
            );
        }
    }

    #[test]
    fn debug_does_not_show_the_secret() {
        let text = format!("{:?}", config());
        assert!(
            text.contains("shared_secret: ***") && !text.contains("quoted"),
            "{text}"
        );
    }
}
