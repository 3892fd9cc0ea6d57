apiVersion: v2
name: ramen-hub
description: Regional disaster recovery over a storage system's own replication, decided on the hub.
type: application
version: 0.4.0
appVersion: 0.4.0
