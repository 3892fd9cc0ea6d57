//! Where an operation stands. Each kind has one `outcome()`, so the CLIs, the console and plans report the same result.

/// The state of an operation, in a user's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// A short label, such as `Stopping VMs`. Its wording may change, so nothing may compare it.
    pub state: &'static str,
    /// The operator's message.
    pub message: Option<String>,
    /// None while it runs.
    pub end: Option<End>,
}

/// How an operation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Succeeded,
    /// A safety check has refused it.
    Blocked,
    /// A user has ended it, and that has worked.
    Aborted,
    Failed,
}

impl Outcome {
    pub fn running(state: &'static str) -> Self {
        Self {
            state,
            message: None,
            end: None,
        }
    }

    pub fn ended(end: End, state: &'static str) -> Self {
        Self {
            end: Some(end),
            ..Self::running(state)
        }
    }

    /// Its own steps have completed. A restore is over only when its failback is.
    pub fn completed(awaits_failback: bool, has_missed_failback: bool) -> Self {
        if awaits_failback {
            Self::running("Failing back")
        } else if has_missed_failback {
            Self::ended(End::Failed, "Not failed back")
        } else {
            Self::ended(End::Succeeded, "Completed")
        }
    }

    /// With this message, unless it is empty.
    pub fn because(mut self, message: Option<&str>) -> Self {
        self.message = message.filter(|text| !text.is_empty()).map(String::from);
        self
    }

    pub fn has_succeeded(&self) -> bool {
        self.end == Some(End::Succeeded)
    }
}
