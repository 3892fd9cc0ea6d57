apiVersion: v2
name: site-recovery-protectionzone-controller
description: Validates the clusters of ProtectionZones and provisions the control planes on all three.
type: application
version: 0.4.0
appVersion: 0.4.0
