//! Installing Velero, and finding one that is installed.
