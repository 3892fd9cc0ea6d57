# On east: a shop with a real PostgreSQL, whose hooks make Velero's file-by-file copy recoverable. It needs Velero 1.15.1 or later.
#
# The volume has the data folder `live`, the write-ahead log `wal`, and `base.tar`. While Velero copies the volume, `base.tar` holds
# a base backup and all WAL since then is kept. At other times it is empty. A server that finds a base backup at its start discards
# `live`, which may be a torn copy, and replays the WAL on the base backup. That is also right after a crash in the middle of a backup.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: Secret
metadata: { name: db, namespace: shop }
stringData: { password: change-me }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: db-scripts, namespace: shop }
data:
  start: |
    set -eu
    cd "$VOLUME"
    if [ -s base.tar ]; then
      echo "Recovering from the base backup"
      rm -rf live
      mkdir live
      tar -xf base.tar -C live
      rm -r live/pg_wal
      ln -s "$VOLUME/wal" live/pg_wal
      # A new timeline, so that no later part of a torn WAL is ever replayed.
      touch live/recovery.signal
      sync -f .
    elif [ ! -d live ]; then
      rm -rf new wal
      printenv PASSWORD >"$PGHOST/password"
      initdb new --waldir "$VOLUME/wal" --wal-segsize 1 --data-checksums --encoding UTF8 --no-locale \
        --username postgres --pwfile "$PGHOST/password" --auth-local trust --auth-host scram-sha-256 --no-sync
      rm "$PGHOST/password"
      echo "host all all all scram-sha-256" >>new/pg_hba.conf
      sync -f .
      mv new live
    fi
    # Emptied and not removed, so that each sync overwrites the standby's.
    : >base.tar
    sync -f .
    # fsGroup has made it writable for the group, which PostgreSQL refuses.
    chmod 0700 live
    exec postgres -D live -k "$PGHOST" -c listen_addresses='*' \
      -c restore_command=false -c recovery_target_timeline=current -c hot_standby=off
  before-copy: |
    set -eu
    cd "$VOLUME"
    # Until the server is ready, `start` may need base.tar.
    pg_isready
    : >base.tar
    sync base.tar
    psql -v ON_ERROR_STOP=1 -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'copy'" \
      -c "SELECT pg_create_physical_replication_slot('copy', true)"
    pg_basebackup --pgdata - --format tar --wal-method none --checkpoint fast --no-manifest >base.new
    sync base.new
    mv base.new base.tar
    sync .
  after-copy: |
    set -eu
    cd "$VOLUME"
    pg_isready
    if [ ! -s base.tar ]; then
      echo "The server restarted during the copy, which may have no base backup." >&2
      exit 1
    fi
    : >base.tar
    sync base.tar
    psql -c "SELECT pg_drop_replication_slot('copy')"
---
apiVersion: v1
kind: Service
metadata: { name: db, namespace: shop }
spec:
  selector: { app: db }
  ports: [{ port: 5432 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  replicas: 1
  serviceName: db
  selector:
    matchLabels: { app: db }
  template:
    metadata:
      labels: { app: db }
      annotations:
        pre.hook.backup.velero.io/command: '["sh", "/scripts/before-copy"]'
        pre.hook.backup.velero.io/on-error: Fail
        pre.hook.backup.velero.io/timeout: 30m
        post.hook.backup.velero.io/command: '["sh", "/scripts/after-copy"]'
        post.hook.backup.velero.io/on-error: Fail
        post.hook.backup.velero.io/timeout: 5m
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      securityContext: { runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999 }
      containers:
        - name: postgres
          image: postgres:15-bookworm
          command: [sh, /scripts/start]
          env:
            - { name: VOLUME, value: /volume }
            - { name: PGHOST, value: /tmp }
            - { name: PGUSER, value: postgres }
            - name: PASSWORD
              valueFrom:
                secretKeyRef: { name: db, key: password }
          ports: [{ containerPort: 5432 }]
          startupProbe:
            exec: { command: [pg_isready] }
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 720
          volumeMounts:
            - { name: data, mountPath: /volume }
            - { name: scripts, mountPath: /scripts }
      volumes:
        - name: scripts
          configMap: { name: db-scripts }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: pages, namespace: shop }
data: { index.html: Welcome to the shop }
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
spec:
  selector: { app: web }
  ports: [{ port: 80, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: shop }
spec:
  replicas: 1
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      automountServiceAccountToken: false
      # As the first process, httpd ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      securityContext: { runAsNonRoot: true, runAsUser: 65534 }
      containers:
        - name: web
          image: busybox:1.36
          command: [httpd, -f, -p, "8080", -h, /pages]
          volumeMounts: [{ name: pages, mountPath: /pages }]
      volumes:
        - name: pages
          configMap: { name: pages }
