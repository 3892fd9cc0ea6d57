//! What the server gives Services: addresses inside the cluster, and ports on its nodes.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use serde_json::{Value, json};

use crate::builtin::{service, service_rules};
use crate::error::{ApiError, ApiResult};
use crate::field_error::FieldError;
use crate::meta;
use crate::registry::ResourceInfo;
use crate::state::Server;
use crate::store::{CommitError, Key};

/// First address of the range that Services get their cluster IPs from: 10.96.0.0/16.
const ADDRESSES: u32 = 0x0a60_0000;
/// How many addresses that range has.
const WIDTH: u32 = 0x1_0000;
/// The first and the number of those that are given without being asked for.
const GIVEN: (u32, u32) = (10, 0xfff0);
const NODE_PORTS: RangeInclusive<i64> = 30_000..=32_767;

/// What the other Services have.
struct Taken {
    addresses: Vec<String>,
    ports: Vec<i64>,
}

impl Taken {
    fn by_others(server: &Server, key: &Key) -> Self {
        let mut taken = Self {
            addresses: Vec::new(),
            ports: Vec::new(),
        };
        for other in server.store.list("services", None).objects {
            if Key::of(&other.value) == *key {
                continue;
            }
            let Some(spec) = other.value.get("spec") else {
                continue;
            };
            let addresses = service::addresses(spec).into_iter().map(str::to_owned);
            taken.addresses.extend(addresses);
            taken.ports.extend(service::held_ports(spec));
        }
        taken
    }
}

impl Server {
    /// Gives a Service what its type needs, or says why what it asks for cannot be given. What the Service had before
    /// is its own already.
    pub fn allot(
        &self,
        resource: &ResourceInfo,
        new: &mut Value,
        old: Option<&Value>,
    ) -> ApiResult<()> {
        if old.is_none() {
            service::one_address(new, None);
        }
        let mut problems = service_rules::families(new, old);
        let own = old.and_then(|o| o.get("spec")).cloned().unwrap_or_default();
        let taken = Taken::by_others(self, &Key::of(new));
        if problems.is_empty() {
            problems = self.allot_address(new, &own, &taken);
        }
        if problems.is_empty() {
            problems = self.allot_ports(new, &own, taken);
        }
        match problems.is_empty() {
            true => Ok(()),
            false => Err(ApiError::invalid(resource, meta::name(new), &problems)),
        }
    }

    /// Holds up other Services while this one is stored, unless one of them was meanwhile given what this one was: then it
    /// must be settled again.
    pub fn claim(&self, key: &Key, service: &Value) -> Result<MutexGuard<'_, ()>, CommitError> {
        let order = self.allotted.order.lock();
        let order = order.unwrap_or_else(PoisonError::into_inner);
        let Some(spec) = service.get("spec") else {
            return Ok(order);
        };
        let taken = Taken::by_others(self, key);
        let address = |a: &str| a != service::HEADLESS && taken.addresses.iter().any(|t| t == a);
        let ports = service::held_ports(spec);
        let twice = service::addresses(spec).iter().any(|a| address(a))
            || ports.iter().any(|p| taken.ports.contains(p));
        match twice {
            true => Err(CommitError::Stale),
            false => Ok(order),
        }
    }

    fn allot_address(&self, new: &mut Value, own: &Value, taken: &Taken) -> Vec<FieldError> {
        let Some(spec) = new.get_mut("spec").filter(|s| s.is_object()) else {
            return Vec::new();
        };
        if spec["type"] == "ExternalName" || service::is_headless(spec) {
            return Vec::new();
        }
        let mine = service::addresses(own);
        // A Service that has an address can have another one only by way of a type without.
        if !mine.is_empty() && own["type"] != "ExternalName" {
            return Vec::new();
        }
        let Some(asked) = service::addresses(spec).first().map(|a| (*a).to_owned()) else {
            let given = || {
                let n = self.allotted.addresses.fetch_add(1, Ordering::Relaxed) % GIVEN.1;
                Ipv4Addr::from(ADDRESSES + GIVEN.0 + n).to_string()
            };
            let mut free = (0..GIVEN.1).map(|_| given());
            let Some(address) = free.find(|a| !taken.addresses.contains(a)) else {
                let why = "failed to allocate a serviceIP: range is full";
                return vec![FieldError::invalid("spec.clusterIPs", json!([]), why)];
            };
            spec["clusterIP"] = json!(address);
            spec["clusterIPs"] = json!([address]);
            return Vec::new();
        };
        let number = asked.parse::<Ipv4Addr>().map(u32::from).unwrap_or(0);
        // The first and the last address of a network are no host's.
        let within = (ADDRESSES + 1..ADDRESSES + WIDTH - 1).contains(&number);
        let problem = if !within {
            "the provided network does not match the current range"
        } else if taken.addresses.contains(&asked) {
            "provided IP is already allocated"
        } else {
            return Vec::new();
        };
        let why = format!("failed to allocate IP {asked}: {problem}");
        vec![FieldError::invalid("spec.clusterIPs", json!([asked]), why)]
    }

    fn allot_ports(&self, new: &mut Value, own: &Value, taken: Taken) -> Vec<FieldError> {
        let Some(spec) = new.get_mut("spec").filter(|s| s.is_object()) else {
            return Vec::new();
        };
        let mut errors = Vec::new();
        refuse_ports(spec, own, &taken.ports, &mut errors);
        if errors.is_empty() && self.give_ports(spec, own, taken.ports).is_none() {
            let why = "failed to allocate a nodePort: range is full";
            errors.push(FieldError::invalid("spec.ports", json!(0), why));
        }
        errors
    }

    /// Gives the ports that nobody asked for by number; `None` when there are none left.
    fn give_ports(&self, spec: &mut Value, own: &Value, mut taken: Vec<i64>) -> Option<()> {
        taken.extend(service::held_ports(spec));
        let mut given = || {
            let width = NODE_PORTS.end() - NODE_PORTS.start() + 1;
            let mut some = (0..width).map(|_| {
                let n = self.allotted.ports.fetch_add(1, Ordering::Relaxed);
                NODE_PORTS.start() + i64::from(n) % width
            });
            let port = some.find(|port| !taken.contains(port))?;
            taken.push(port);
            Some(port)
        };
        let ports = spec["ports"].as_array().map_or(0, Vec::len);
        for i in 0..ports {
            if !service::has_node_ports(spec) || asked(&spec["ports"][i]) != 0 {
                continue;
            }
            // Two protocols of one port of a new Service share the port of the node.
            let port = &spec["ports"][i];
            let others = spec["ports"].as_array().filter(|_| own.is_null());
            let shared = others.into_iter().flatten().find(|p| {
                asked(p) != 0 && p["port"] == port["port"] && p["protocol"] != port["protocol"]
            });
            let port = match shared {
                Some(other) => asked(other),
                None => given()?,
            };
            spec["ports"][i]["nodePort"] = json!(port);
        }
        if service::has_health_port(spec) && service::health_port(spec) == 0 {
            spec["healthCheckNodePort"] = json!(given()?);
        }
        Some(())
    }
}

/// The port on nodes that is asked for; 0 for any.
fn asked(port: &Value) -> i64 {
    port.get("nodePort").and_then(Value::as_i64).unwrap_or(0)
}

/// Says which of the ports that are asked for cannot be given.
fn refuse_ports(spec: &Value, own: &Value, taken: &[i64], errors: &mut Vec<FieldError>) {
    let mut check = |path: String, port: i64, taken: &[i64]| {
        let why = if !NODE_PORTS.contains(&port) {
            "provided port is not in the valid range. The range of valid ports is 30000-32767"
        } else if taken.contains(&port) {
            "provided port is already allocated"
        } else {
            return;
        };
        errors.push(FieldError::invalid(path, json!(port), why));
    };
    let mine = service::node_ports(own);
    let on_nodes = matches!(spec["type"].as_str(), Some("NodePort" | "LoadBalancer"));
    let ports = spec["ports"].as_array().filter(|_| on_nodes);
    let ports = ports.map_or(&[][..], Vec::as_slice);
    for (i, port) in ports.iter().enumerate() {
        let number = asked(port);
        if number == 0 || mine.contains(&number) {
            continue;
        }
        let path = format!("spec.ports[{i}].nodePort");
        // Of a new Service one number serves several protocols of one port, and no other port.
        let mut before = ports[..i].iter();
        let twice =
            own.is_null() && before.any(|p| asked(p) == number && p["port"] != port["port"]);
        match twice {
            true => check(path, number, &[number]),
            false => check(path, number, taken),
        }
    }
    let port = service::health_port(spec);
    if service::has_health_port(spec) && port != 0 && port != service::health_port(own) {
        let twice = service::node_ports(spec).contains(&port);
        match twice {
            true => check("spec.healthCheckNodePort".into(), port, &[port]),
            false => check("spec.healthCheckNodePort".into(), port, taken),
        }
    }
}
