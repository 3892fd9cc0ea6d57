//! A planned failover that loses no write.
