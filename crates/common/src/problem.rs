//! The form in which every problem is reported: the fact, its cause, and the next command.

use std::fmt;

use crate::Cause;

/// Something that failed or is stuck. Normal progress is no problem: it is one short line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong, as a clause: `VM shop/db01 cannot start on west`.
    pub fact: String,
    /// Why.
    pub cause: Cause,
    /// Sentences that the reader needs before running the command: a warning, or what to change.
    pub advice: Option<String>,
    /// What to run next.
    pub command: Option<String>,
}

impl Problem {
    /// A problem whose command describes the object of its cause, if that has one.
    pub fn new(fact: impl Into<String>, cause: impl Into<Cause>) -> Self {
        let cause: Cause = cause.into();
        Self {
            fact: fact.into(),
            command: cause
                .object
                .as_ref()
                .map(|object| object.describe_command()),
            cause,
            advice: None,
        }
    }

    /// Adds a sentence in front of the command. An empty one adds nothing.
    #[must_use]
    pub fn advise(self, sentence: impl AsRef<str>) -> Self {
        let sentence = sentence.as_ref().trim_end_matches('.');
        let advice = match self.advice {
            earlier if sentence.is_empty() => earlier,
            Some(earlier) => Some(format!("{earlier} {sentence}.")),
            None => Some(format!("{sentence}.")),
        };
        Self { advice, ..self }
    }

    /// Sets the command. An empty one means that there is none.
    #[must_use]
    pub fn run(self, command: impl Into<String>) -> Self {
        let command = Some(command.into()).filter(|command| !command.is_empty());
        Self { command, ..self }
    }
}

/// The command comes last, without a full stop, so that it can be copied.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {}.",
            self.fact,
            self.cause.to_string().trim_end_matches('.')
        )?;
        if let Some(advice) = &self.advice {
            write!(f, " {advice}")?;
        }
        self.command
            .iter()
            .try_for_each(|command| write!(f, " Run: {command}"))
    }
}

/// A stored message and the command at its end. A condition has no field for one, so this undoes [`Problem`]'s `Display`.
pub fn split_command(message: &str) -> (&str, Option<&str>) {
    let parts = message.rsplit_once(" Run: ");
    parts.map_or((message, None), |(text, command)| (text, Some(command)))
}

impl From<Problem> for String {
    fn from(problem: Problem) -> Self {
        problem.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ObjectRef;

    #[test]
    fn the_command_describes_the_object_of_the_cause() {
        let node = ObjectRef::new("Node", "", "n1").on("west");
        let problem = Problem::new("VM shop/db01 cannot start", Cause::of(node, "is NotReady"));
        assert_eq!(
            problem.to_string(),
            "VM shop/db01 cannot start: Node n1 (cluster west) is NotReady. Run: kubectl --context west describe node n1"
        );
    }

    #[test]
    fn a_warning_comes_before_its_command() {
        let problem =
            Problem::new("Replication has stopped", "split brain").run("kubectl dr resolve");
        assert_eq!(
            problem.advise("This discards data").advise("").to_string(),
            "Replication has stopped: split brain. This discards data. Run: kubectl dr resolve"
        );
    }
}
