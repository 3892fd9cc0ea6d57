#!/bin/bash
# What a user types in the story `--applications`. The arguments name a function. Each can be repeated.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

on() { kubectl --context "$1" --namespace shop "${@:2}"; }
hub() { kubectl --context hub --namespace disaster-system "$@"; }

expect() {
    [ "$2" = "$3" ] || { echo "$1: expected '$2', found '$3'" >&2 && exit 1; }
}

helm_upgrade() {
    cp -r "$here/chart" "$work"
    kubectl kustomize --load-restrictor LoadRestrictionsNone "$here/shop" >"$work/chart/templates/shop.yaml"
    helm --kube-context "$1" --namespace shop upgrade shop "$work/chart" --set "runsOn=$1" "${@:2}"
}

# Runs a command on a site's PVC `archive`, and leaves it unmounted.
in_archive() {
    on "$1" delete pod archive --ignore-not-found --timeout 10m
    on "$1" wait serviceaccount/default --for create --timeout 5m
    on "$1" create -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: archive}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {runAsUser: 999, runAsGroup: 999}
  containers:
    - name: shell
      image: busybox:1.36
      command: [sh, -c, "cd /archive && $2"]
      volumeMounts: [{name: archive, mountPath: /archive}]
  volumes: [{name: archive, persistentVolumeClaim: {claimName: archive}}]
END
    local code='jsonpath={.status.containerStatuses[0].state.terminated.exitCode}'
    on "$1" wait pod/archive --for "$code" --timeout 10m
    on "$1" logs archive
    expect "the exit code of $2" 0 "$(on "$1" get pod archive -o "$code")"
    on "$1" delete pod archive --timeout 10m
}

install_release() {
    helm_upgrade west --install --create-namespace --set installedOn=west
    in_archive west 'mkdir -p old && seq 20000 >old/orders'
}

protect_release() {
    hub apply -f "$here/config.yaml"
    hub wait disasterconfig/west-east --for condition=Ready --timeout 10m
    hub apply -f "$here/shop/instance.yaml"
}

check_archive() {
    in_archive east 'seq 20000 | cmp - old/orders'
}

# Only the release's Secret has the value `installedOn`.
upgrade_release() {
    helm_upgrade east --reuse-values
    expect "the release's values" 'west east' "$(on east get configmap release -o 'jsonpath={.data.installedOn} {.data.runsOn}')"
}

# Takes the folder of the peers. The operators start while the first application is removed.
install_cloudnativepg() {
    cp "$1/cloudnative-pg.yaml" "$here/cloudnativepg/kustomization.yaml" "$work"
    for site in east west; do
        kubectl --context $site apply --server-side --force-conflicts -k "$work"
        kubectl --context $site apply -f examples/testudo/cloudnativepg-access.yaml
    done
    hub delete disasterinstance shop --ignore-not-found --wait=false
    for wait in false true; do
        for site in east west; do
            kubectl --context $site delete namespace shop --ignore-not-found --wait=$wait --timeout 15m
        done
    done
    for site in east west; do
        kubectl --context $site --namespace cnpg-system rollout status deployment/cnpg-controller-manager --timeout 15m
    done
}

start_database() {
    on east apply -f "$here/cloudnativepg/database.yaml"
    on east wait clusters.postgresql.cnpg.io/pg --for condition=Ready --timeout 15m
    # The next instance has the name of the first, whose syncs must be gone.
    hub delete disasterinstance/shop datasync/dr-ds-shop resourcesync/dr-rs-shop --ignore-not-found --timeout 15m
    hub delete disasteroperations --all --timeout 5m
}

protect_database() {
    awk '/^### CloudNativePG/ { found = 1 } found && /^```$/ { exit } found && /^  /' "$here/../../../../docs/testudo/operators.md" |
        cat "$here/cloudnativepg/instance.yaml" - | hub apply -f -
}

check_held() {
    local hold='jsonpath={.metadata.annotations.cnpg\.io/hibernation} {.metadata.annotations.cnpg\.io/reconciliationLoop}'
    expect "the annotations of the Cluster on $1" 'on disabled' "$(on "$1" get clusters.postgresql.cnpg.io pg -o "$hold")"
    expect "the pods and Jobs on $1" '' "$(on "$1" get pods,jobs -o name)"
}

# Takes the operation's name. Without the sync before the stop, all new rows depend on the last one.
fail_over() {
    if [ "$(hub get disasteroperation "$1" --ignore-not-found -o 'jsonpath={.status.state}')" = Failed ]; then
        hub delete disasteroperation "$1" --timeout 5m
    fi
    hub apply -f - <<END
apiVersion: testudo.softcdata.com/v1
kind: DisasterOperation
metadata: {name: $1}
spec: {instanceName: shop, operationType: failover, lossless: true, skipFinalSync: true}
END
}

"$@"
