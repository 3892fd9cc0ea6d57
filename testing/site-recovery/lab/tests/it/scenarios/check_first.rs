//! Protection and unprotection stop a VM last, and start it again if a later step fails.
