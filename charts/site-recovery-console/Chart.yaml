apiVersion: v2
name: site-recovery-console
description: The web console of Site Recovery, Testudo and Ramen.
type: application
version: 0.4.0
appVersion: 0.4.0
