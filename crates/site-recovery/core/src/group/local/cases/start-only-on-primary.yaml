# Secondary, about to be demoted, an older epoch, no resource: none of them starts.
desired: running
before: stopped
vms:
  - { name: a, spec: { running: false }, role: Secondary, wanted: Primary }
  - { name: b, spec: { running: false }, role: Primary, wanted: Secondary }
  - { name: c, spec: { running: false }, role: Primary, epoch: 1 }
  - { name: d, spec: { running: false } }
  - { name: e, spec: { runStrategy: Halted }, role: Primary }
