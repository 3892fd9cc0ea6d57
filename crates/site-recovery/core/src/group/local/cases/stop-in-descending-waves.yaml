# The web tier stops first.
desired: stopped
before: running
vms:
  - { name: db, order: 0, spec: { running: true }, role: Primary, instance: { phase: Running, node: n1 } }
  - { name: app, order: 1, spec: { runStrategy: Always }, role: Primary, instance: { phase: Running, node: n1 } }
  - { name: web, order: 2, spec: { runStrategy: Manual }, role: Primary, instance: { phase: Running, node: n2 } }
