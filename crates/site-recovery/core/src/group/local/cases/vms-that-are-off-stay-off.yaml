# However their owners turned them off; they hold up no wave, and the group is running.
desired: running
vms:
  - { name: halted, spec: { runStrategy: Halted }, role: Primary }
  - { name: manual, spec: { runStrategy: Manual }, role: Primary }
  - { name: shut-down, spec: { runStrategy: Once }, role: Primary, instance: { phase: Succeeded } }
  - { name: rerun, spec: { runStrategy: RerunOnFailure }, status: { runStrategy: RerunOnFailure }, role: Primary }
  - { name: moved-manual, spec: { runStrategy: Halted }, kept: 'off:runStrategy:Manual', role: Primary }
  - { name: moved-rerun, spec: { runStrategy: Halted }, kept: 'off:runStrategy:RerunOnFailure', role: Primary }
  - { name: web, order: 1, spec: { runStrategy: Always }, kept: 'runStrategy:Manual', role: Primary, instance: { phase: Running } }
