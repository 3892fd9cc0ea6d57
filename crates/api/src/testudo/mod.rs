//! The kinds of Testudo: pilot-light disaster recovery over Velero [S3].
