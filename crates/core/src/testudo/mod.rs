//! The decisions of Testudo [S3].
