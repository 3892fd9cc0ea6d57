//! Why an expression has no value.

use kube_cel::cel::{ExecutionError, Value as Cel};

/// Why an expression has no value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Failure {
    /// It would have cost too much.
    Spent,
    /// Its words.
    Broken(String),
    /// Operands of types that do not go together, which only a value of no type can bring about.
    Overload,
}

/// An error of the cel crate in the words of cel-go, for those that everybody meets.
pub(super) fn failure(error: ExecutionError) -> Failure {
    match error {
        ExecutionError::NoSuchOverload
        | ExecutionError::UnsupportedBinaryOperator(..)
        | ExecutionError::UnsupportedUnaryOperator(..)
        | ExecutionError::UnexpectedType { .. }
        | ExecutionError::UnsupportedTargetType { .. }
        | ExecutionError::ValuesNotComparable(..) => Failure::Overload,
        ExecutionError::NoSuchKey(key) => Failure::Broken(format!("no such key: {key}")),
        ExecutionError::DivisionByZero(_) => Failure::Broken("division by zero".into()),
        ExecutionError::RemainderByZero(_) => Failure::Broken("modulus by zero".into()),
        ExecutionError::Overflow(_, Cel::UInt(_), _) => {
            Failure::Broken("unsigned integer overflow".into())
        }
        ExecutionError::Overflow(..) => Failure::Broken("integer overflow".into()),
        ExecutionError::FunctionError { message, .. } => Failure::Broken(message),
        other => Failure::Broken(other.to_string()),
    }
}
