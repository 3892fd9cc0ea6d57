# Secondary, about to be demoted, an older epoch, no resource: none of them starts.
desired: running
before: stopped
vms:
  - { name: a, spec: { running: false }, kept: 'running:true', role: Secondary, wanted: Primary }
  - { name: b, spec: { running: false }, kept: 'running:true', role: Primary, wanted: Secondary }
  - { name: c, spec: { running: false }, kept: 'running:true', role: Primary, epoch: 1 }
  - { name: d, spec: { running: false }, kept: 'running:true' }
  - { name: e, spec: { runStrategy: Halted }, kept: 'runStrategy:Always', role: Primary }
