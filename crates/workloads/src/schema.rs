//! The derives that all types in responses share.

/// Declares types that the API sends.
#[macro_export]
macro_rules! response_types {
    ($($item:item)+) => {$(
        #[derive(Clone, Debug, PartialEq, ::serde::Serialize, ::schemars::JsonSchema)]
        #[serde(rename_all = "camelCase")]
        $item
    )+};
}
