//! A simulated Velero, and the S3 server that it writes to.
