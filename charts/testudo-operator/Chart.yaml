apiVersion: v2
name: testudo-operator
description: Pilot-light disaster recovery over Velero, run from the hub.
type: application
version: 0.4.0
appVersion: 0.4.0
