//! Published VM shapes through protection, failover, failback and unprotection.
