# shellcheck shell=bash disable=SC2154 # `run` sets the folders.
# What must hold. Nothing here trusts a status that Farshore wrote.

# The application's pods, as opposed to those that hold its volume for a sync.
IS_WEB='any(.spec.containers[]; .image | contains("lab-writer"))'

instances() { on "$1" machines get virtualmachineinstances -o json | jq -r '.items[].metadata.uid'; }
# pods SITE [NAMESPACE]: the version and the phase of each.
pods() { on "$1" "${2:-shop}" get pods -o json | jq -r ".items[] | select($IS_WEB)"' | "\(.metadata.labels.version) \(.status.phase)"'; }
password() { field "$1" "${2:-shop}" secret/login .data.password | base64 --decode; }

# Records each start of the VM and the application, however short, and whether the other site ran it at that time.
watch_starts() {
    local site
    touch "$work/logs/starts"
    for site in "${SITES[@]}"; do
        background "$site-instances" record_starts "$site" machines virtualmachineinstances true instances
        background "$site-pods" record_starts "$site" shop pods "$IS_WEB" pods
    done
}

# record_starts SITE NAMESPACE RESOURCE FILTER LISTER
record_starts() {
    on "$1" "$2" get "$3" --watch --output-watch-events -o json |
        jq --unbuffered -r "select(.type == \"ADDED\") | .object | select($4) | .metadata.name" |
        while read -r _; do
            echo "$5 $1$([ -z "$("$5" "$(other "$1")")" ] || echo -while-both-ran)" >>"$work/logs/starts"
        done || true
    echo "$5 $1-is-no-longer-watched" >>"$work/logs/starts"
}

# The sites on which the VM (`instances`) or the application (`pods`) has started, in order.
turns() { awk -v what="$1" '$1 == what { print $2 }' "$work/logs/starts" | uniq | paste -sd' '; }

# runs_on SITE…: these sites have had their turns, and only the last runs anything, although Flux has just reconciled.
runs_on() {
    local site=${!#} standby cluster instance
    standby=$(other "$site")
    eventually expect "the VM on $site" Running field "$site" machines vmi/db01 .status.phase
    instance=$(instances "$site")
    for cluster in hub "$site" "$standby"; do reconcile "$cluster"; done
    eventually expect "the pods on $site" "$(version) Running" pods "$site"
    eventually expect "the release on $site" "$(version) deployed True" release "$site"
    eventually expect "the password on $site" "password-$(version)" password "$site"
    ok "$site runs chart $(version), and has its password"

    expect "the VM's instance on $site" "$instance" instances "$site"
    expect "the instance's disks" db01-root-drbd field "$site" machines vmi/db01 '.spec.volumes[*]..claimName'
    for cluster in "${SITES[@]}"; do
        expect "the VM's disks on $cluster" db01-root-drbd field "$cluster" machines vm/db01 '.spec.template.spec.volumes[*]..claimName'
    done
    expect "the VM's version on $site" "$(version)" field "$site" machines vm/db01 '.metadata.annotations.example\.com/version'
    expect "the request's source" "$site" field hub dr-metro protectionrequest/db01 .spec.sourceCluster
    ok "the VM on $site has the manifest of version $(version), and runs on its replicated disk"

    expect "the VM on $standby" '' instances "$standby"
    expect "the pods on $standby" '' pods "$standby"
    expect "the replicas on $standby" 0 field "$standby" shop deployment/web .spec.replicas
    expect "the suspension of the release on $standby" true field "$standby" shop helmrelease/shop .spec.suspend
    expect "the VM's starts" "$*" turns instances
    expect "the application's starts" "$*" turns pods
    ok "nothing runs on $standby; the sites have only run in turn: $*"
}

release() {
    on "$1" shop get helmrelease shop -o json |
        jq -r '.status | "\(.history[0].chartVersion) \(.history[0].status) \(.conditions[] | select(.type == "Ready") | .status)"'
}

# What an upgrade must not replace: the VM's instance and the application's volume.
identities() { instances "$1" && field "$1" shop pvc/uploads .spec.volumeName; }

# The objects of both sites that a drill must leave alone, without their status.
production() {
    local site kinds=namespaces,secrets,configmaps,services,deployments,pods,persistentvolumeclaims,sealedsecrets
    kinds+=,helmreleases,helmrepositories,helmcharts,kustomizations,virtualmachines,virtualmachineinstances
    for site in "${SITES[@]}"; do
        kubectl --context "$site" get "$kinds" -A -o json | jq -c --arg site "$site" '
            .items[] | select(.metadata | .namespace // .name | IN("shop", "machines", "flux-system"))
            | [$site, .kind, (.metadata | .namespace, .name, .uid, .deletionTimestamp, .labels, .ownerReferences), .spec, .data]'
    done
}

# unchanged FILE: compares production with an earlier listing.
unchanged() { production | diff "$1" -; }
