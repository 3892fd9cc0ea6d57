# Halted, the instance still shuts down; another VM has no instance and could get one.
desired: stopped
vms:
  - { name: db, spec: { running: false }, kept: 'running:true', role: Primary, instance: { phase: Running, node: n1, deleting: true } }
  - { name: app, spec: { running: true }, role: Primary }
