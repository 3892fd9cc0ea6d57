//! Whether a VM runs is its owner's choice. Farshore halts a VM only for a while, and gives that choice back.
//!
//! While Farshore holds a VM, the annotation `run-strategy` has the owner's choice: `running:true` or `runStrategy:<name>`, with
//! the prefix `off:` if the VM was powered off. A halted VM without the annotation was halted by its owner.
//!
//! Only `Always` starts a VM reliably through its spec, so every other strategy comes back in two writes: `Always`, and the
//! owner's once the instance exists. `RerunOnFailure` and `Once` boot a VM when they are set. A powered-off VM that had to be
//! halted therefore gets them back only when its owner next starts it.

use std::fmt;

use farshore_common::kubevirt::{Vm, Vmi};
use farshore_common::object::is_deleted;
use farshore_site_recovery_api::meta::annotations;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::vm;

const ALWAYS: &str = "Always";
const HALTED: &str = "Halted";
const MANUAL: &str = "Manual";
const ONCE: &str = "Once";
const RERUN: &str = "RerunOnFailure";
/// In the annotation, in place of a choice and before a time.
const EVICTED: &str = "evicted:";
/// An instance that runs after this time is not the evicted one.
const EVICTION_TIMEOUT: SignedDuration = SignedDuration::from_secs(120);

/// What the instance of a VM is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guest {
    /// There is no instance.
    Absent,
    /// It is starting or running.
    Alive,
    /// Its launcher pod is being deleted, or has exited.
    Terminating,
    /// It is being deleted.
    Stopping,
    /// The guest has shut itself down.
    Succeeded,
    /// It has crashed, or lost its node.
    Failed,
}

impl Guest {
    /// Of a VirtualMachineInstance. Pass `None` only if it is known to be absent.
    pub fn of(instance: Option<&Value>) -> Self {
        instance.map_or(Self::Absent, |instance| {
            let phase = instance["status"]["phase"].as_str().unwrap_or_default();
            Self::in_phase(
                phase,
                is_deleted(instance),
                Vmi(instance).is_pod_terminating(),
            )
        })
    }

    /// Of an instance with this `status.phase`.
    pub fn in_phase(phase: &str, deleting: bool, pod_terminating: bool) -> Self {
        match phase {
            _ if deleting => Self::Stopping,
            "Succeeded" => Self::Succeeded,
            "Failed" => Self::Failed,
            _ if pod_terminating => Self::Terminating,
            _ => Self::Alive,
        }
    }
}

/// The owner's choice.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Choice {
    /// `None` where the VM uses `spec.running`.
    strategy: Option<String>,
    on: bool,
}

impl Choice {
    /// What the spec says, and for the strategies that leave it open, the instance.
    fn shown(machine: &Value, guest: Guest) -> Self {
        let strategy = Vm(machine).run_strategy_name();
        // A crash is not the owner's choice: the loss of a node looks the same.
        let alive = matches!(guest, Guest::Alive | Guest::Terminating | Guest::Failed)
            && !Vm(machine).has_request("Stop");
        // The VM's status can be ahead of the instance that was read.
        let shown = Vm(machine).printable_status();
        let appears = guest == Guest::Absent && matches!(shown, Some("Starting" | "Running"));
        let returns = evicted_at(machine).is_some() && needs_restart(machine);
        let runs = alive || appears || returns || Vm(machine).has_request("Start");
        let on = match strategy {
            _ if vm::is_halted(machine) => false,
            Some(MANUAL) => runs,
            // KubeVirt starts it once, when it first sees this strategy.
            Some(RERUN) => {
                runs || guest == Guest::Absent && machine["status"]["runStrategy"] != RERUN
            }
            Some(ONCE) => guest != Guest::Succeeded,
            _ => true,
        };
        Self {
            strategy: strategy.map(Into::into),
            on,
        }
    }

    /// What the annotation remembers. A value that is not ours counts as `Always`.
    fn remembered(machine: &Value) -> Option<Self> {
        let text = vm::annotation(machine, annotations::RUN_STRATEGY)?;
        if text.starts_with(EVICTED) {
            return None;
        }
        let (on, text) = text
            .strip_prefix("off:")
            .map_or((true, text), |t| (false, t));
        let strategy = match text.split_once(':') {
            Some(("running", _)) => None,
            Some(("runStrategy", name @ (HALTED | MANUAL | ONCE | RERUN))) => Some(name),
            _ => Some(ALWAYS),
        };
        Some(Self {
            on: on && strategy != Some(HALTED) && text != "running:false",
            strategy: strategy.map(Into::into),
        })
    }

    fn of(machine: &Value, guest: Guest) -> Self {
        match Self::remembered(machine) {
            Some(kept) if vm::is_halted(machine) => kept,
            // Started by the first of our two writes, or by `virtctl start`, which knows no other strategy.
            Some(kept)
                if kept.needs_instance() && Vm(machine).run_strategy_name() == Some(ALWAYS) =>
            {
                Self { on: true, ..kept }
            }
            _ => Self::shown(machine, guest),
        }
    }

    /// Whether the strategy can be set without a side effect only while an instance exists.
    fn needs_instance(&self) -> bool {
        match self.strategy.as_deref() {
            Some(MANUAL) => self.on,
            Some(ONCE | RERUN) => true,
            _ => false,
        }
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.strategy.as_deref() {
            None => write!(f, "running:{}", self.on),
            Some(name) if self.on || name == HALTED => write!(f, "runStrategy:{name}"),
            Some(name) => write!(f, "off:runStrategy:{name}"),
        }
    }
}

/// Sets one of the two fields, which exclude each other.
fn write(machine: &mut Value, strategy: Option<&str>, running: bool) {
    let (field, value, other) = match strategy {
        Some(name) => ("runStrategy", json!(name), "running"),
        None => ("running", json!(running), "runStrategy"),
    };
    vm::set(machine, &["spec", field], value);
    vm::remove(machine, &["spec", other]);
}

fn remember(machine: &mut Value, choice: Option<&Choice>) {
    let text = choice.map(Choice::to_string);
    vm::annotate(machine, annotations::RUN_STRATEGY, text.as_deref());
}

/// Whether the owner wants the VM to run, also while Farshore holds it.
pub fn wants_running(machine: &Value, guest: Guest) -> bool {
    Choice::of(machine, guest).on
}

/// Whether the VM has no instance, and KubeVirt is not about to create one.
pub fn is_at_rest(machine: &Value, guest: Guest) -> bool {
    guest == Guest::Absent && !Choice::shown(machine, guest).on
}

/// The annotation `run-strategy` with which the standby of this primary follows it.
pub fn for_standby(primary: &Value, guest: Guest) -> String {
    Choice::of(primary, guest).to_string()
}

/// Stops the VM and remembers its owner's choice. A VM that is halted or at rest is left as it is.
pub fn stop(machine: &mut Value, guest: Guest) {
    if !vm::is_halted(machine) && !is_at_rest(machine, guest) {
        hold(machine, guest);
    }
}

/// Halts the VM even if it is at rest, as a standby must be, and remembers its owner's choice.
pub fn hold(machine: &mut Value, guest: Guest) {
    let choice = Choice::of(machine, guest);
    remember(machine, Some(&choice));
    write(
        machine,
        Vm(machine).run_strategy_name().map(|_| HALTED),
        false,
    );
}

/// Keeps the run state of a held VM if its new manifest only repeats the owner's choice. Returns whether it does.
pub fn keep_held(old: &Value, new: &mut Value) -> bool {
    let repeats = Choice::remembered(old).is_some_and(|kept| {
        // For `spec.running`, on or off is the whole choice.
        kept.strategy.as_deref() == Vm(new).run_strategy_name()
            && (kept.on || kept.strategy.is_some())
    }) && !vm::is_halted(new);
    if repeats {
        write(new, Vm(old).run_strategy_name(), !vm::is_halted(old));
    }
    repeats
}

/// Gives a VM that Farshore holds back to its owner. Returns false while another call is due, when the instance has appeared.
pub fn give_back(machine: &mut Value, guest: Guest) -> bool {
    if !vm::is_halted(machine) {
        return finish_start(machine, guest);
    }
    let Some(choice) = Choice::remembered(machine) else {
        return true;
    };
    if choice.needs_instance() {
        let meanwhile = if choice.on { ALWAYS } else { HALTED };
        write(machine, Some(meanwhile), choice.on);
        return !choice.on;
    }
    let name = choice.strategy.as_deref();
    let name = name.map(|name| {
        if name == ALWAYS && !choice.on {
            HALTED
        } else {
            name
        }
    });
    write(machine, name, choice.on);
    remember(machine, None);
    true
}

/// The second write of [`give_back`] alone: it never starts a VM. Returns false while it waits for the instance.
pub fn finish_start(machine: &mut Value, guest: Guest) -> bool {
    let Some(kept) = Choice::remembered(machine).filter(|_| !vm::is_halted(machine)) else {
        return true;
    };
    if kept.needs_instance() && Vm(machine).run_strategy_name() == Some(ALWAYS) {
        if guest != Guest::Alive {
            return false;
        }
        write(machine, kept.strategy.as_deref(), true);
    }
    remember(machine, None);
    true
}

/// Records that a drain is shutting the VM down, if KubeVirt would take that for the guest's own choice.
pub fn record_eviction(machine: &mut Value, now: Timestamp) {
    if needs_restart(machine) && evicted_at(machine).is_none() {
        let text = format!("{EVICTED}{now}");
        vm::annotate(machine, annotations::RUN_STRATEGY, Some(&text));
    }
}

fn needs_restart(machine: &Value) -> bool {
    matches!(Vm(machine).run_strategy_name(), Some(MANUAL | RERUN))
        && !Vm(machine).has_request("Stop")
}

fn evicted_at(machine: &Value) -> Option<Timestamp> {
    let text = vm::annotation(machine, annotations::RUN_STRATEGY)?;
    text.strip_prefix(EVICTED)?.parse().ok()
}

/// Has a VM with that record started again, by the same two writes as [`give_back`].
pub fn restart_after_eviction(machine: &mut Value, guest: Guest, now: Timestamp) {
    let Some(at) = evicted_at(machine) else {
        return;
    };
    if needs_restart(machine) && guest != Guest::Alive {
        let choice = Choice::shown(machine, guest);
        remember(machine, Some(&choice));
        write(machine, Some(ALWAYS), true);
    } else if !needs_restart(machine) || now.duration_since(at) >= EVICTION_TIMEOUT {
        remember(machine, None);
    }
}

/// The strategy that a halted, powered-off VM cannot get back, because setting it would boot the VM.
pub fn withheld_strategy(machine: &Value) -> Option<String> {
    let kept = Choice::remembered(machine).filter(|_| vm::is_halted(machine))?;
    (kept.needs_instance() && !kept.on).then_some(kept.strategy)?
}

/// Marks a halted VM of which nothing is remembered as one to start.
pub fn assume_running(machine: &mut Value) {
    if vm::is_halted(machine) && Choice::remembered(machine).is_none() {
        let strategy = Vm(machine).run_strategy_name().map(|_| ALWAYS.into());
        remember(machine, Some(&Choice { strategy, on: true }));
    }
}

#[cfg(test)]
mod tests;
