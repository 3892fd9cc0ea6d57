# Setting RerunOnFailure again would boot it.
desired: stopped
vms:
  - { name: primary, spec: { runStrategy: RerunOnFailure }, status: { runStrategy: RerunOnFailure }, role: Primary }
  - { name: standby, spec: { runStrategy: RerunOnFailure }, status: { runStrategy: RerunOnFailure }, role: Secondary }
  - { name: halted, spec: { runStrategy: Halted }, role: Primary }
