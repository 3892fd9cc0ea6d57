//! What a command takes from the machine: the kubeconfig, the network, the clock and the terminal. A program that runs a
//! command inside itself replaces them.

use std::sync::Arc;

use farshore_runtime::{Clock, ConnectError, Connector};
use kube::config::Kubeconfig;
use kube::{Client, Config};

type Connect = dyn Fn(&Config) -> Result<Client, ConnectError> + Send + Sync;

/// The program that a command runs in, such as a demo or the simulation.
pub struct Host {
    /// Replaces the user's kubeconfig files.
    pub kubeconfig: Kubeconfig,
    /// Makes the client of a context, or of a credential that the command has issued.
    pub connect: Box<Connect>,
    /// Makes the clients of the kubeconfigs that a hub stores.
    pub connector: Connector,
    /// The time.
    pub clock: Clock,
    /// Gets results, warnings and progress.
    pub print: Arc<dyn Fn(&str) + Send + Sync>,
}

/// A [`Host`] without the terminal: what a support bundle replaces.
pub(crate) struct Machine {
    pub kubeconfig: Kubeconfig,
    pub connect: Box<Connect>,
    pub connector: Connector,
    pub clock: Clock,
}

tokio::task_local! {
    // A command spawns no task, so all of it sees these.
    static MACHINE: Machine;
    static PRINT: Arc<dyn Fn(&str) + Send + Sync>;
}

impl Machine {
    pub async fn run<T>(self, command: impl Future<Output = T>) -> T {
        MACHINE.scope(self, command).await
    }
}

impl Host {
    pub(crate) async fn run<T>(self, command: impl Future<Output = T>) -> T {
        let machine = Machine {
            kubeconfig: self.kubeconfig,
            connect: self.connect,
            connector: self.connector,
            clock: self.clock,
        };
        machine.run(PRINT.scope(self.print, command)).await
    }
}

/// The host's kubeconfig, if there is a host.
pub fn kubeconfig() -> Option<Kubeconfig> {
    MACHINE.try_with(|host| host.kubeconfig.clone()).ok()
}

/// A client. Nothing is sent yet.
pub fn client(config: &Config, user_agent: &str) -> Result<Client, ConnectError> {
    MACHINE
        .try_with(|host| (host.connect)(config))
        .unwrap_or_else(|_| farshore_runtime::client(config.clone(), user_agent))
}

/// Makes the clients of stored kubeconfigs.
pub fn connector() -> Connector {
    MACHINE
        .try_with(|host| host.connector.clone())
        .unwrap_or_else(|_| Connector::network())
}

/// Passes text to the host. Returns false if there is none.
pub fn print(text: &str) -> bool {
    PRINT.try_with(|print| print(text)).is_ok()
}

/// The time.
pub fn clock() -> Clock {
    MACHINE
        .try_with(|host| host.clock.clone())
        .unwrap_or_else(|_| Clock::system())
}

/// Whether there is a host. The terminal and its signals are then the host's.
pub fn is_present() -> bool {
    PRINT.try_with(|_| ()).is_ok()
}
