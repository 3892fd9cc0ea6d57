apiVersion: v2
name: site-recovery-manager-control-plane
description: Orchestrates protection, groups and failovers of one ProtectionZone, in the zone's namespace.
type: application
version: 0.4.0
appVersion: 0.4.0
