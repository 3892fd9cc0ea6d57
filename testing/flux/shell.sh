# shellcheck shell=bash disable=SC2154 # `run` sets the folders.
# Commands, progress and waiting.

SITES=(east west)
TIMEOUT=240

progress() { printf '%3d:%02d  %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$*"; }
ok() { progress "  ok  $*"; }
other() { if [ "$1" = east ]; then echo west; else echo east; fi; }

# on CLUSTER NAMESPACE ARGUMENT…
on() { kubectl --context "$1" --namespace "$2" "${@:3}"; }
# field CLUSTER NAMESPACE OBJECT JSONPATH
field() { on "$1" "$2" get "$3" -o "jsonpath={$4}"; }
apply() { kubectl --context "$1" apply --server-side --force-conflicts "${@:2}" >/dev/null; }

# Shows and runs a user's command.
dr() {
    progress "  \$ kubectl dr $*"
    kubectl dr --context hub "$@" --timeout ${TIMEOUT}s >"$work/output" 2>&1 || { cat "$work/output" && return 1; }
    cat "$work/output" >>"$work/logs/kubectl-dr"
}

# background NAME COMMAND…
background() { "${@:2}" >"$work/logs/$1" 2>&1 </dev/null & }

# expect WHAT EXPECTED COMMAND…: compares what the command prints.
expect() {
    local found
    found=$("${@:3}") || return 1
    [ "$found" = "$2" ] || { echo "error: $1: expected '$2', found '$found'" >&2 && return 1; }
}

# Polls until a command succeeds. The timeout only catches what is stuck.
eventually() {
    local end=$((SECONDS + TIMEOUT))
    until "$@" >"$work/output" 2>&1; do
        [ $SECONDS -lt $end ] || { echo "error: timed out waiting for: $*" && cat "$work/output" && return 1; }
        sleep 1
    done
}

report_failure() {
    local cluster kinds
    for cluster in hub "${SITES[@]}"; do
        kinds=helmreleases,helmcharts,sealedsecrets,secrets,deployments,pods,virtualmachines,virtualmachineinstances
        [ "$cluster" != hub ] || kinds=protectionrequests,protectiongroups,disasterinstances,disasteroperations,disasterdrills
        kubectl --context "$cluster" --request-timeout 20s get "kustomizations,$kinds" -A --show-managed-fields -o json |
            tee "$work/logs/$cluster.json" |
            jq -r --arg cluster "$cluster" '.items[] | . as $object | .status.conditions[]?
                | select(.status == "False" and (.type | IN("Ready", "Synced", "Protected", "Recoverable")))
                | "\($cluster): \($object.kind) \($object.metadata.name): \(.type): \(.message)"' || true
    done
    progress "Failed; logs and objects are in $work/logs"
}
