//! A hub that is restored from manifests adopts its replicas.
