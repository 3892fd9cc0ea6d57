# As desired.
desired: stopped
before: stopped
vms:
  - { name: db, spec: { running: false }, kept: 'running:true', role: Secondary }
  - { name: app, spec: { runStrategy: Halted }, kept: 'runStrategy:Halted', role: Secondary }
