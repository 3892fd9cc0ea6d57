# shellcheck shell=bash disable=SC2154,SC2034 # `run` sets the folders, and takes the steps.
# What a user does.

STEPS=(start deploy protect drill fail_over fail_back)

start() {
    local site
    background lab farshore up --all --engine kube --dir "$work/lab"
    eventually grep -E '^(lab is ready|error)' "$work/logs/lab"
    if grep -A 5 ^error "$work/logs/lab"; then return 1; fi
    kubectl --context hub create namespace dr-metro >/dev/null
    for site in "${SITES[@]}"; do
        on hub dr-metro create secret generic "$site-kubeconfig" --from-file "kubeconfig=$work/lab/zone-$site.kubeconfig" >/dev/null
    done
    eventually apply hub -f "$here/../../examples/site-recovery/1-zone.yaml" -f "$work/lab/testudo.yaml" -f "$here/testudo.yaml"
    start_peers
    eventually expect "the zone" True field hub dr-metro protectionzone/metro '.status.conditions[?(@.type=="Ready")].status'
    eventually expect "the DisasterConfig" Ready field hub default disasterconfig/east-west .status.status
}

deploy() {
    watch_starts
    publish 1.0.0
    kubectl --context east create namespace machines >/dev/null
    follow east claims
    follow east vm
    follow east shop
    eventually expect "the VM" Running field east machines vmi/db01 .status.phase
    eventually expect "the release" "1.0.0 deployed True" release east
}

protect() {
    follow hub protection "$(patches_of_the_manual)"
    dr protect namespace/shop --yes --wait
    reconcile hub
    recoverable
    # Only now may west have the VM.
    follow west vm
    runs_on east
}

patches_of_the_manual() {
    sed -n '/^### Flux/,/^```$/p' "$here/../../docs/site-recovery/gitops.md" | sed -n '/^  patches:/,/^```$/p' | grep '^ '
}

recoverable() {
    local status='.status.conditions[?(@.type=="Recoverable")].status'
    dr wait pg/machines di/shop --for protected
    eventually expect "Recoverable of the VM" True field hub dr-metro protectionrequest/db01 "$status"
    eventually expect "Recoverable of the namespace" True field hub disaster-system disasterinstance/shop "$status"
    ok "both are Recoverable, with nothing to accept"
}

drill() {
    production >"$work/before"
    dr test di/shop --yes --wait
    dr test pg/machines --no-isolation --yes --wait
    expect "the drill's pods" "1.0.0 Running" pods west shop-drill
    expect "the drill's password" password-1.0.0 password west shop-drill
    unchanged "$work/before"
    # Deleting an active HelmRelease would uninstall its release.
    dr test di/shop --cleanup --yes --wait
    dr test pg/machines --cleanup --yes --wait
    eventually expect "the drill's namespace" '' on west default get namespace shop-drill --ignore-not-found -o name
    unchanged "$work/before"
    ok "the tests and their cleanups have changed none of $(wc -l <"$work/before") objects outside their namespaces"
}

fail_over() {
    dr failover pg/machines --to west --yes --wait
    dr failover di/shop --to west --yes --wait
    follow west shop
    runs_on east west
    # Before the reprotect, the stopped source is held by the failover alone.
    upgrade 1.1.0 east west
    dr protect di/shop --yes --wait
    recoverable
    runs_on east west
}

fail_back() {
    dr failback pg/machines --yes --wait
    dr failover di/shop --to east --yes --wait
    runs_on east west east
    dr protect di/shop --yes --wait
    recoverable
    upgrade 1.2.0 east west east
}

# upgrade VERSION SITE…
upgrade() {
    local site=${!#} before
    before=$(identities "$site")
    publish "$1"
    runs_on "${@:2}"
    expect "the VM's instance and the application's volume" "$before" identities "$site"
}
