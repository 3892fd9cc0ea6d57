apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata: {name: charts, namespace: shop}
spec: {url: "http://127.0.0.1:8000", interval: 1m}
---
# Wherever this is active, it installs each new version, and undoes a scale-down within seconds.
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: shop, namespace: shop}
spec:
  interval: 5s
  releaseName: shop
  targetNamespace: shop
  driftDetection: {mode: enabled}
  chart:
    spec:
      chart: shop
      version: "*"
      sourceRef: {kind: HelmRepository, name: charts}
