apiVersion: v2
name: plan-operator
description: Recovery plans across Site Recovery, Testudo and Ramen, run from the hub.
type: application
version: 0.4.0
appVersion: 0.4.0
