//! A failover that cannot go on names its cause, and leaves the VMs running.
