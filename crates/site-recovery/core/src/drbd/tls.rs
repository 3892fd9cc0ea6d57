//! What a node needs to replicate with TLS.
//!
//! The kernel encrypts. It leaves each handshake to `tlshd`, which runs beside the agent and reads the site's certificate.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Where the container of `tlshd` has the Secret with the site's certificate.
pub const CERTIFICATE_FOLDER: &str = "etc/replication-tls";

/// Why a node cannot use TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// The version of its DRBD module.
    Module(String),
    /// The version of the agent's drbd-utils.
    Tools(String),
    /// Why the module `tls` cannot be loaded.
    Kernel(String),
    /// No `tlshd` runs.
    NoDaemon,
    /// A `tlshd` that is not ours would take some of the handshakes.
    ForeignDaemon,
    /// Our `tlshd` has no certificate.
    NoCertificate,
}

/// A `tlshd` process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemon {
    /// It has no [`CERTIFICATE_FOLDER`].
    Foreign,
    /// A file is missing there.
    WithoutCertificate,
    /// It has all its files.
    Ready,
}

impl Obstacle {
    /// TLS came with 9.2.6. From 9.3.0 to 9.3.2, it leaks references to the pages that it sends.
    pub fn of_module(version: &str) -> Option<Self> {
        let found = numbers(version);
        let is_usable = ([9, 2, 6]..[9, 3, 0]).contains(&found) || found >= [9, 3, 3];
        (!is_usable).then(|| Self::Module(version.into()))
    }

    /// drbd-utils accepts the option from 9.26, and reports it from 9.28.
    pub fn of_tools(version: &str) -> Option<Self> {
        (numbers(version) < [9, 28, 0]).then(|| Self::Tools(version.into()))
    }

    /// Judges all `tlshd` processes of a node.
    pub fn of_daemons(daemons: &[Daemon]) -> Option<Self> {
        if daemons.contains(&Daemon::Foreign) {
            Some(Self::ForeignDaemon)
        } else if daemons.contains(&Daemon::WithoutCertificate) {
            Some(Self::NoCertificate)
        } else {
            daemons.is_empty().then_some(Self::NoDaemon)
        }
    }

    /// Whether the option itself is refused or unsafe. Otherwise only the handshake fails.
    pub fn prevents_configuration(&self) -> bool {
        matches!(self, Self::Module(_) | Self::Tools(_))
    }
}

/// A clause about the node, and a sentence with the remedy.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Module(version) => write!(
                f,
                "it runs DRBD {version}. Load 9.3.3 or later, or a 9.2 from 9.2.6"
            ),
            Self::Tools(version) => write!(
                f,
                "the agent's image has drbd-utils {version}. Use Farshore's own image, which has 9.28 or later"
            ),
            Self::Kernel(why) => write!(f, "its kernel has no TLS: {why}"),
            Self::NoDaemon => f.write_str(
                "tlshd is not running. If this lasts, read the log of the container tlshd in the agent's pod",
            ),
            Self::ForeignDaemon => f.write_str(
                "another tlshd runs there, and would take DRBD's handshakes. Stop it",
            ),
            Self::NoCertificate => f.write_str(
                "tlshd has no certificate. See the condition ReplicationCertificatesReady of the ProtectionZone",
            ),
        }
    }
}

/// What is no version counts as 0.0.0.
fn numbers(version: &str) -> [u32; 3] {
    let mut parts = version.split(|c: char| !c.is_ascii_digit());
    [(); 3].map(|()| parts.next().and_then(|it| it.parse().ok()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_without_tls_or_with_its_leak_are_refused() {
        for version in ["8.4.11", "9.1.23", "9.2.5", "9.3.0-rc.1", "9.3.2", "?"] {
            assert!(Obstacle::of_module(version).is_some(), "{version}");
        }
        for version in ["9.2.6", "9.2.19", "9.3.3", "9.4.0"] {
            assert_eq!(Obstacle::of_module(version), None);
        }
        assert!(Obstacle::of_tools("9.27.0").is_some());
        assert_eq!(Obstacle::of_tools("9.28.0"), None);
    }

    #[test]
    fn every_daemon_must_be_ours_and_have_a_certificate() {
        use Daemon::*;
        for (daemons, obstacle) in [
            (&[][..], Some(Obstacle::NoDaemon)),
            (&[Ready, Foreign], Some(Obstacle::ForeignDaemon)),
            (&[WithoutCertificate], Some(Obstacle::NoCertificate)),
            (&[Ready, Ready], None),
        ] {
            assert_eq!(Obstacle::of_daemons(daemons), obstacle);
        }
    }
}
