# shellcheck shell=bash disable=SC2154 # `run` sets the folders.
# The peers' own controllers, as cluster administrators, and a stand-in for source-controller.

ARTIFACTS=127.0.0.1:8000

start_peers() {
    local cluster
    mkdir "$work/artifacts"
    background artifacts busybox httpd -f -p $ARTIFACTS -h "$work/artifacts"
    for cluster in hub "${SITES[@]}"; do
        apply "$cluster" -f "$FARSHORE_PEERS/flux-crds"
        kubectl --context "$cluster" wait --for condition=Established -f "$FARSHORE_PEERS/flux-crds" >/dev/null
        kubectl --context "$cluster" create namespace flux-system >/dev/null
        apply "$cluster" -f - <<END
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: fleet, namespace: flux-system}
spec: {url: "http://$ARTIFACTS", interval: 1m}
END
        start_flux "$cluster" kustomize-controller
    done
    for cluster in "${SITES[@]}"; do
        start_flux "$cluster" helm-controller
        background "$cluster-charts" serve_charts "$cluster"
    done

    # Both sites unseal with one key, as they must for one manifest in Git.
    start_sealed_secrets east
    eventually sealing_key
    sealing_key | apply west -f -
    sealing_key | jq -r '.data["tls.crt"] | @base64d' >"$work/sealing.crt"
    start_sealed_secrets west
}

start_flux() {
    background "$1-$2" env KUBECONFIG="$work/lab/$1.kubeconfig" "$FARSHORE_PEERS/$2" --metrics-addr 0 --health-addr 0
}

# It reads its credentials only where a pod has them, so it gets a /run of its own.
start_sealed_secrets() {
    local account=$work/$1-run/secrets/kubernetes.io/serviceaccount config server
    config=$(kubectl --context "$1" config view --minify --raw -o json)
    server=$(jq -r '.clusters[0].cluster.server' <<<"$config")
    mkdir -p "$account"
    jq -j '.users[0].user.token' <<<"$config" >"$account/token"
    jq -j '.clusters[0].cluster["certificate-authority-data"] | @base64d' <<<"$config" >"$account/ca.crt"
    # shellcheck disable=SC2016 # The inner shell expands them.
    background "$1-sealed-secrets" unshare --mount sh -c 'mount --bind "$0" /run && exec "$@"' "$work/$1-run" \
        env KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT="${server##*:}" POD_NAMESPACE=flux-system \
        "$FARSHORE_PEERS/sealed-secrets-controller" --key-size 2048 --listen-addr 127.0.0.1:0 --listen-metrics-addr 127.0.0.1:0
}

sealing_key() {
    on east flux-system get secrets --selector sealedsecrets.bitnami.com/sealed-secrets-key -o json |
        jq -e '.items[0] // empty | .metadata |= {name, namespace, labels}'
}

# Publishes a chart and a commit of this version to all clusters at once. The commit seals a new password.
publish() {
    local version=$1 tree=$work/tree cluster
    rm -rf "$tree" && mkdir "$tree"
    cp -r "$here/git" "$tree" && cp -r "$here/chart" "$tree/shop"
    sed -i "s/^version: .*/version: $version/" "$tree/shop/Chart.yaml"
    sed -i "s/@VERSION/$version/" "$tree/git/vm/vm.yaml"
    on east shop create secret generic login --from-literal "password=password-$version" --dry-run=client -o json |
        "$FARSHORE_PEERS/kubeseal" --cert "$work/sealing.crt" --format yaml >"$tree/git/shop/login.yaml"
    tar -czf "$work/artifacts/shop-$version.tgz" -C "$tree" shop
    tar -czf "$work/artifacts/fleet-$version.tgz" -C "$tree/git" .
    ln -sfn "$version" "$work/version"
    for cluster in hub "${SITES[@]}"; do
        offer "$cluster" flux-system gitrepository/fleet fleet
    done
    for cluster in "${SITES[@]}"; do
        offer_charts "$cluster"
    done
    progress "  Version $version is published"
}

version() { readlink "$work/version"; }

# offer CLUSTER NAMESPACE SOURCE ARCHIVE: writes the status that source-controller would.
offer() (
    flock 9
    local file status
    file=$4-$(version).tgz
    status=$(on "$1" "$2" get "$3" -o json | jq -c --arg file "$file" --arg server $ARTIFACTS --arg version "$(version)" \
        --arg digest "$(sha256sum <"$work/artifacts/$file" | cut -d' ' -f1)" '
        .metadata.generation as $generation
        | select(.status.artifact.revision != $version or .status.observedGeneration != $generation)
        | {status: {
            observedGeneration: $generation,
            artifact: {path: $file, url: "http://\($server)/\($file)", revision: $version, digest: "sha256:\($digest)", lastUpdateTime: (now | todate)},
            conditions: [{type: "Ready", status: "True", reason: "Succeeded", message: "", observedGeneration: $generation, lastTransitionTime: (now | todate)}]
        }}')
    [ -z "$status" ] || on "$1" "$2" patch "$3" --subresource status --type merge --patch "$status" >/dev/null
) 9>"$work/sources.lock"

offer_charts() {
    local namespace name
    kubectl --context "$1" get helmcharts -A -o json | jq -r '.items[].metadata | "\(.namespace) \(.name)"' |
        while read -r namespace name; do offer "$1" "$namespace" "helmchart/$name" shop; done
}

# helm-controller creates a HelmChart for each active release, in whichever namespace.
serve_charts() {
    kubectl --context "$1" get helmcharts -A --watch -o name | while read -r _; do offer_charts "$1" || true; done
}

# follow CLUSTER FOLDER [MORE OF THE SPEC]: points the cluster's Flux at a folder of the repository.
follow() {
    apply "$1" -f - <<END
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: $2, namespace: flux-system}
spec:
  sourceRef: {kind: GitRepository, name: fleet}
  path: ./$2
  prune: true
  interval: 20s
${3:-}
END
}

# As `flux reconcile`: each Kustomization of the cluster applies the present commit once more, without an error.
reconcile() {
    local request=$EPOCHREALTIME
    on "$1" flux-system annotate kustomizations --all --overwrite "reconcile.fluxcd.io/requestedAt=$request" >/dev/null
    eventually expect "the Kustomizations that are not ready on $1" '' unreconciled "$1" "$request"
}

unreconciled() {
    on "$1" flux-system get kustomizations -o json | jq -r --arg request "$2" --arg version "$(version)" '
        .items[] | [.status.conditions[]? | select(.type == "Ready")][0] as $ready
        | select([.status.lastHandledReconcileAt, .status.lastAppliedRevision, $ready.status] != [$request, $version, "True"])
        | "\(.metadata.name): \($ready.message)"'
}
