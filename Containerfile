# Every image of Farshore, a target each. `cargo xtask push REGISTRY` builds and pushes them all. For one:
#
#   podman build --target tsr-manager -t registry.example/farshore/tsr-manager:0.4.0 .
#
# The builder's C library must not be newer than that of the base.
ARG BUILDER=docker.io/library/rust:1.100-bookworm
ARG BASE=docker.io/library/debian:trixie-slim
ARG NODE=docker.io/library/node:26-bookworm-slim

FROM --platform=$BUILDPLATFORM ${NODE} AS pages
WORKDIR /ui
COPY ui/ .
RUN npm ci && npm run build

# For nodes of another architecture it cross-compiles, because an emulated compiler is many times slower.
FROM --platform=$BUILDPLATFORM ${BUILDER} AS build
ARG TARGETARCH
WORKDIR /src
COPY . .
COPY --from=pages /ui/dist ui/dist
RUN set -e; own=$(dpkg --print-architecture); arch=${TARGETARCH:-$own}; \
    cpu=$(echo "$arch" | sed 's/amd64/x86_64/; s/arm64/aarch64/'); target=$cpu-unknown-linux-gnu; \
    if [ "$arch" != "$own" ]; then \
        apt-get update; apt-get install -y --no-install-recommends "crossbuild-essential-$arch"; rustup target add "$target"; \
    fi; \
    TARGET_CC=$cpu-linux-gnu-gcc cargo build --release --locked --target "$target" --config "target.$target.linker='$cpu-linux-gnu-gcc'" \
        -p farshore-operator -p farshore-cli --bin farshore-operator --bin gather; \
    mv "target/$target/release/farshore-operator" "target/$target/release/gather" /; rm -r target

# `--build-context programs=target/release` takes programs that are built already.
FROM scratch AS programs
COPY --from=build /farshore-operator /gather /

FROM ${BASE} AS base
# For kubeconfigs that name no authority.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && apt-get clean && rm -rf /var/lib/apt/lists/*
COPY LICENSE /licenses/LICENSE
LABEL org.opencontainers.image.licenses=Apache-2.0

# One program, in one layer that most images share. It is the process whose name it is called by.
FROM base AS operator
# Huge pages and freed memory that is kept would count against the pod's limit.
ENV MIMALLOC_ALLOW_THP=0 MIMALLOC_PURGE_DELAY=0
COPY --from=programs /farshore-operator /usr/bin/farshore-operator
RUN said=$(farshore-operator 2>&1); echo "$said" | grep -q '^usage: ' || { echo "$said"; \
    echo "The program does not start. Build it for this image's platform, with a C library that is not newer than the base's."; exit 1; } >&2
RUN for name in protectionzone tsr-manager workload-manager drbd-node-agent testudo-operator ramen-hub ramen-dr-cluster plan-operator site-recovery-backend; do ln -s /usr/bin/farshore-operator "/$name"; done

# Users are numbers, so that a kubelet can check runAsNonRoot. Any other user works too, as OpenShift needs.
FROM operator AS protectionzone
USER 65532:65532
ENTRYPOINT ["/protectionzone"]

FROM operator AS tsr-manager
USER 65532:65532
ENTRYPOINT ["/tsr-manager"]

FROM operator AS workload-manager
USER 65532:65532
ENTRYPOINT ["/workload-manager"]

FROM operator AS testudo-operator
USER 65532:65532
ENTRYPOINT ["/testudo-operator"]

FROM operator AS plan-operator
USER 65532:65532
ENTRYPOINT ["/plan-operator"]

FROM operator AS ramen-hub
USER 65532:65532
ENTRYPOINT ["/ramen-hub"]

FROM operator AS ramen-dr-cluster
USER 65532:65532
ENTRYPOINT ["/ramen-dr-cluster"]

FROM operator AS console
USER 65532:65532
ENTRYPOINT ["/site-recovery-backend"]

# The tools only: the kernel module is the node's. TLS needs a newer drbd-utils than any Debian has, so it and tlshd come from
# LINBIT. With an empty DRBD_REPOSITORY they come from the base's own sources.
FROM operator AS drbd-node-agent
ARG DRBD_REPOSITORY=https://packages.linbit.com/public
ARG OLDEST_DRBD_UTILS=9.28
RUN set -e; \
    if [ -n "$DRBD_REPOSITORY" ]; then \
        /usr/lib/apt/apt-helper download-file "$DRBD_REPOSITORY/linbit-keyring.deb" /tmp/keyring.deb; \
        dpkg -i /tmp/keyring.deb; rm /tmp/keyring.deb; \
        . /etc/os-release; echo "deb $DRBD_REPOSITORY $VERSION_CODENAME misc" >/etc/apt/sources.list.d/linbit.list; \
    fi; \
    apt-get update; apt-get install -y --no-install-recommends drbd-utils e2fsprogs kmod ktls-utils mount nftables util-linux; \
    apt-get clean; rm -rf /var/lib/apt/lists/*; \
    found=$(drbdadm --version | sed -n 's/^DRBDADM_VERSION=//p'); \
    dpkg --compare-versions "${found:-0}" ge "$OLDEST_DRBD_UTILS" || { \
        echo "The sources have drbd-utils $found, and TLS needs $OLDEST_DRBD_UTILS or later. Check DRBD_REPOSITORY." >&2; exit 1; }
# tlshd reads these files at each handshake, so a renewed certificate needs no restart.
RUN folder=/etc/replication-tls; for side in client server; do printf '%s\n' "[authenticate.$side]" \
        "x509.truststore=$folder/ca.crt" "x509.certificate=$folder/tls.crt" "x509.private_key=$folder/tls.key"; \
    done >/etc/tlshd.conf
USER 0:0
ENTRYPOINT ["/drbd-node-agent"]

# Its pod keeps a VM's volumes attached to a node, and does nothing else.
FROM base AS anchor
USER 65532:65532
ENTRYPOINT ["sleep", "infinity"]

# `oc adm must-gather` starts /usr/bin/gather from bash, guards the disk with ps and pkill, and fetches /must-gather with
# rsync or tar. It waits ten minutes, in which both the hub and the workload clusters must be read.
FROM base AS must-gather
RUN apt-get update && apt-get install -y --no-install-recommends procps rsync && apt-get clean && rm -rf /var/lib/apt/lists/* \
    && install -d -o 65532 -g 0 -m 0770 /must-gather
COPY --from=programs /gather /usr/bin/gather
ENV GATHER_DEST_DIR=/must-gather GATHER_TIMEOUT=4m
USER 65532:65532
ENTRYPOINT ["/usr/bin/gather"]

FROM ${BASE} AS olm-files
ARG REGISTRY=""
COPY deploy/olm/ /bundle/
COPY charts/site-recovery-protectionzone-controller/crds/ /bundle/manifests/
RUN sed -i "s#registry.example/farshore#${REGISTRY:?name the registry of the images with --build-arg}#" /bundle/manifests/*

FROM scratch AS olm-bundle
COPY --from=olm-files /bundle/ /
LABEL operators.operatorframework.io.bundle.mediatype.v1=registry+v1
LABEL operators.operatorframework.io.bundle.manifests.v1=manifests/
LABEL operators.operatorframework.io.bundle.metadata.v1=metadata/
LABEL operators.operatorframework.io.bundle.package.v1=farshore-site-recovery
LABEL operators.operatorframework.io.bundle.channels.v1=alpha
LABEL operators.operatorframework.io.bundle.channel.default.v1=alpha
