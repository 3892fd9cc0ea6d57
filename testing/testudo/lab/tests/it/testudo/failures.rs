//! Failed backups and restores are explained, and do not spread.
