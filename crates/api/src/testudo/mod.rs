//! The kinds of Testudo: pilot-light disaster recovery over Velero [S3].

pub mod restore_policy;
