apiVersion: v2
name: site-recovery-workload-control-plane
description: Placement, VM lifecycle and DRBD node agents of one workload cluster of a ProtectionZone.
type: application
version: 0.4.0
appVersion: 0.4.0
