# A VirtualMachine was deleted with --cascade=orphan: its instance runs on, and is neither unknown nor stopped.
desired: stopped
vms:
  - { name: db, instance: { phase: Running, node: n1 }, role: Primary }
  - { name: app, spec: { running: false }, kept: 'running:true', role: Primary }
