apiVersion: v2
name: ramen-dr-cluster
description: Promotes and demotes the volumes of one workload cluster, as Ramen's hub asks.
type: application
version: 0.4.0
appVersion: 0.4.0
