# Fields given for a cluster replace those of one that passes every probe and is free.
- name: two good clusters, everything works at once
- name: roll-outs are waited for
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    certificates: &certificates [[hub, {good: {until: 2027-01-01T00:00:00Z}}], [{cluster: east}, {good: {until: 2026-12-01T00:00:00Z}}], [{cluster: west}, {good: {until: 2027-01-01T00:00:00Z}}]]
    crds: &crds [[hub, {applied: []}], [{cluster: east}, {applied: []}], [{cluster: west}, {applied: []}]]
    stacks: [[hub, running], [{cluster: east}, {pending: ["DaemonSet ns/agent has 1 of 2 pods ready", "Deployment ns/w has 0 of 1 pods ready"]}], [{cluster: west}, running]]
    policy: ready
- name: a Secret is missing
  east: {credential: {missing: "Secret dr-metro1/east-kubeconfig does not exist"}, version: null}
- name: a kubeconfig is not usable
  east: {credential: {invalid: "Secret dr-metro1/east-kubeconfig: kubeconfig has no current-context"}, version: null}
- name: both clusters have trouble, what is known for certain comes first
  east: {version: {unreachable: no answer within 5 s}}
  west: {version: unauthorized}
- name: four permissions are missing
  west: {denied: {given: [{resource: nodes, verb: patch}, {resource: secrets, verb: get}, {group: kubevirt.io, resource: virtualmachines, verb: list}, {group: siterecovery.trilio.io, resource: drbdresources, subresource: status, verb: patch}]}}
- name: no KubeVirt
  west: {apis: {given: {}}}
- name: OpenShift without the SCC
  west: {apis: {given: {kubevirt: kubevirt.io/v1, openshift: true}}, scc: {given: {exists: false, usable: false}}}
- name: both names mean one cluster
  east: {uid: {given: uid-a}}
- name: a workload cluster is the hub
  hub_uid: uid-a
- name: a cluster is claimed by another zone
  west: {claim: {given: {foreign: {zone: metro2, namespaceUid: uid-dr-metro2}}}}
- name: a cluster is claimed by another zone and a claim of an earlier cycle is left on the first
  east: {claim: {given: held}}
  west: {claim: {given: {foreign: {zone: metro2, namespaceUid: uid-dr-metro2}}}}
- name: the claim on the second cluster is lost in the race, the first was given back
  outcomes:
    claims: {west: {Ok: free}, east: {Ok: {foreign: {zone: metro2, namespaceUid: uid-dr-metro2}}}}
- name: a claim cannot be written
  outcomes:
    claims: {west: {Err: "connection reset"}}
- name: the namespace is being deleted
  west: {claim: {given: terminating}}
- name: a chart cannot be installed
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    crds: *crds
    certificates: *certificates
    stacks: [[hub, running], [{cluster: east}, {failed: "Deployment ns/w: 403 forbidden"}], [{cluster: west}, running]]
    policy: ready
- name: a ready zone stays so, a definition was put back
  was_ready: true
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    crds: [[hub, {applied: [protectiongroups.siterecovery.trilio.io]}], [{cluster: east}, {applied: []}], [{cluster: west}, {applied: []}]]
    certificates: *certificates
    stacks: [[hub, running], [{cluster: east}, running], [{cluster: west}, running]]
    policy: ready
- name: a ready zone loses a cluster from sight
  was_ready: true
  east: {claim: {given: held}}
  west: {version: {unreachable: connection refused}}
- name: a ready zone's credential is revoked
  was_ready: true
  east: {claim: {given: held}}
  west: {version: unauthorized}
- name: a ready zone's claim was overwritten by hand
  was_ready: true
  east: {claim: {given: held}}
  west: {claim: {given: {foreign: {zone: metro2, namespaceUid: uid-dr-metro2}}}}
- name: a ready zone's claim was removed by hand
  was_ready: true
  east: {claim: {given: held}}
- name: a ready zone's agents restart
  was_ready: true
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    crds: *crds
    certificates: *certificates
    stacks: [[hub, running], [{cluster: east}, running], [{cluster: west}, {pending: ["DaemonSet ns/agent has 1 of 2 pods ready"]}]]
    policy: ready
- name: a ready zone's default policy is not the default any more
  was_ready: true
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    crds: *crds
    certificates: *certificates
    stacks: [[hub, running], [{cluster: east}, running], [{cluster: west}, running]]
    policy: notDefault
- name: the certificate of a cluster is issued, that of the hub is being renewed
  was_ready: true
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    crds: *crds
    certificates: [[hub, {renewing: {until: 2026-01-28T00:00:00Z, done: {staged: "its certificate ends at 2026-01-28T00:00:00Z, in less than 30 days"}}}], [{cluster: east}, {good: {until: 2027-01-01T00:00:00Z, done: {issued: there was none}}}], [{cluster: west}, {good: {until: 2027-01-01T00:00:00Z, done: switched}}]]
    stacks: [[hub, running], [{cluster: east}, running], [{cluster: west}, running]]
    policy: ready
- name: the certificate of a new cluster cannot be issued
  east: {claim: {given: held}}
  west: {claim: {given: held}}
  outcomes:
    crds: *crds
    certificates: [[hub, {good: {until: 2027-01-01T00:00:00Z}}], [{cluster: east}, {failed: "Secret trilio-site-recovery-system/webhook-server-cert: 403 forbidden"}], [{cluster: west}, {good: {until: 2027-01-01T00:00:00Z}}]]
    stacks: [[hub, running], [{cluster: east}, running], [{cluster: west}, running]]
    policy: ready
