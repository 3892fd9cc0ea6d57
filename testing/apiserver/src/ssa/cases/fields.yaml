# Who owns a plain field: appliers, updaters, conflicts, force, and what goes when it is no longer sent.
- name: the first applier owns what it sends
  ops:
  - {apply: a, object: {spec: {size: 1, tags: [x], items: [{name: n, value: 1}]}}}
  object: {spec: {size: 1, tags: [x], items: [{name: n, value: 1}]}}
  managed:
    a: {f:spec: {f:size: {}, f:tags: {'v:"x"': {}}, f:items: {'k:{"name":"n"}': {.: {}, f:name: {}, f:value: {}}}}}

- name: another value by another applier is a conflict
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {size: 2}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.size'}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}}

- name: several conflicts are listed by manager and then by field
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {size: 1, color: red, tags: [x], order: [o]}}}
  - apply: b
    object: {spec: {size: 2, color: blue, order: [p]}}
    conflicts: "Apply failed with 3 conflicts: conflicts with \"a\":\n- .spec.color\n- .spec.size\nconflicts with \"u\" using example.com/v1:\n- .spec.order"
  object: {spec: {size: 1, color: red, tags: [x], order: [o]}}

- name: the same value is shared
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}, b: {f:spec: {f:size: {}}}}

- name: neither owner of a shared field can change it alone
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {size: 1}}}
  - {apply: a, object: {spec: {size: 2}}, conflicts: 'Apply failed with 1 conflict: conflict with "b": .spec.size'}
  object: {spec: {size: 1}}

- name: force takes the field away from its owner
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: b, object: {spec: {size: 2}}, force: true}
  object: {spec: {size: 2, color: red}}
  managed: {a: {f:spec: {f:color: {}}}, b: {f:spec: {f:size: {}}}}

- name: an owner that loses its last field disappears
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {size: 2}}, force: true}
  object: {spec: {size: 2}}
  managed: {b: {f:spec: {f:size: {}}}}

- name: what an applier stops sending goes
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}}

- name: what an applier stops sending stays while another owns it
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: b, object: {spec: {color: red}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1, color: red}}
  managed: {a: {f:spec: {f:size: {}}}, b: {f:spec: {f:color: {}}}}

- name: a field that an updater changed no longer goes when the applier drops it
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {size: 1, color: blue}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1, color: blue}}
  managed: {a: {f:spec: {f:size: {}}}, u: {f:spec: {f:color: {}}}}

- name: dropping everything drops the applier and its fields, not the metadata
  ops:
  - {apply: a, object: {metadata: {labels: {l: v}}, spec: {size: 1}}}
  - {apply: a, object: {}}
  object: {}
  managed: {}

- name: an update takes the fields it changes and leaves the rest
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {size: 5, color: red}}}
  object: {spec: {size: 5, color: red}}
  managed: {a: {f:spec: {f:color: {}}}, u: {f:spec: {f:size: {}}}}

- name: an applier conflicts with an updater
  ops:
  - {update: u, object: {spec: {size: 1}}}
  - {apply: a, object: {spec: {size: 2}}, conflicts: 'Apply failed with 1 conflict: conflict with "u" using example.com/v1: .spec.size'}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed: {u: {f:spec: {.: {}, f:size: {}}}, a: {f:spec: {f:size: {}}}}

- name: a field that an update removes has no owner
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {color: red}}}
  object: {spec: {color: red}}
  managed: {a: {f:spec: {f:color: {}}}}

- name: an update that changes nothing owns nothing
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {update: u, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}}

- name: a removed field can be added again by anyone
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {color: blue}}}
  object: {spec: {size: 1, color: blue}}

- name: applying more owns more
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: a, object: {spec: {size: 2, color: red, flag: false}}}
  object: {spec: {size: 2, color: red, flag: false}}
  managed: {a: {f:spec: {f:color: {}, f:flag: {}, f:size: {}}}}

- name: an applier changes its own field beside an updater's
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {size: 1, color: red, flag: true}}}
  - {apply: a, object: {spec: {size: 2, color: red}}}
  object: {spec: {size: 2, color: red, flag: true}}
  managed: {a: {f:spec: {f:color: {}, f:size: {}}}, u: {f:spec: {f:flag: {}}}}

- name: force takes back no more than it sends
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {update: u, object: {spec: {size: 1, color: blue, flag: true}}}
  - {apply: a, object: {spec: {size: 2, color: green}}, conflicts: 'Apply failed with 1 conflict: conflict with "u" using example.com/v1: .spec.color'}
  - {apply: a, object: {spec: {size: 2, color: green}}, force: true}
  object: {spec: {size: 2, color: green, flag: true}}
  managed: {a: {f:spec: {f:color: {}, f:size: {}}}, u: {f:spec: {f:flag: {}}}}

- name: what an applier stops sending stays while an updater owns it
  ops:
  - {update: u, object: {spec: {size: 1, color: red}}}
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1, color: red}}
  managed: {u: {f:spec: {.: {}, f:color: {}, f:size: {}}}, a: {f:spec: {f:size: {}}}}

- name: an updater that changes a shared field takes it from all
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: b, object: {spec: {size: 1}}}
  - {update: u, object: {spec: {size: 2, color: red}}}
  object: {spec: {size: 2, color: red}}
  managed: {a: {f:spec: {f:color: {}}}, u: {f:spec: {f:size: {}}}}

- name: an updater that puts an old value back owns it
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {update: u, object: {spec: {size: 2}}}
  - {update: u, object: {spec: {size: 1}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}, u: {f:spec: {f:size: {}}}}

- name: a field goes with its last applier
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: b, object: {spec: {color: red}}}
  - {apply: c, object: {spec: {color: red}}}
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {}}
  - {apply: c, object: {}}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}}

- name: false and zero are values
  ops:
  - {apply: a, object: {spec: {size: 0, flag: false}}}
  - apply: b
    object: {spec: {size: 1, flag: true}}
    conflicts: "Apply failed with 2 conflicts: conflicts with \"a\":\n- .spec.flag\n- .spec.size"
  object: {spec: {size: 0, flag: false}}

- name: null is a value, too
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {size: null}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.size'}
  object: {spec: {size: 1}}

- name: one and one point zero are the same number
  ops:
  - {apply: a, object: {spec: {free: {n: 1}}}}
  - {apply: b, object: {spec: {free: {n: 1.0}}}}
  object: {spec: {free: {n: 1.0}}}

- name: an applier has one entry over all versions
  ops:
  - {apply: a, object: {spec: {size: 1, color: red}}}
  - {apply: b, object: {spec: {color: red}}, version: v2}
  - {apply: a, object: {spec: {size: 1}}, version: v3}
  object: {spec: {size: 1, color: red}}
  managed: {a@v3: {f:spec: {f:size: {}}}, b@v2: {f:spec: {f:color: {}}}}

- name: an updater has an entry for each version
  ops:
  - {update: u, object: {spec: {size: 1}}}
  - {update: u, object: {spec: {size: 1, color: red}}, version: v2}
  object: {spec: {size: 1, color: red}}
  managed: {u: {f:spec: {.: {}, f:size: {}}}, u@v2: {f:spec: {f:color: {}}}}

- name: conflicts come by their level, and then by name
  ops:
  - {apply: a, object: {spec: {size: 1, color: red, nested: {inner: {x: 1}}, free: {z: 1, m: {k: 1}}}}}
  - apply: b
    object: {spec: {size: 2, color: blue, nested: {inner: {x: 2}}, free: {z: 2, m: {k: 2}}}}
    conflicts: "Apply failed with 5 conflicts: conflicts with \"a\":\n- .spec.color\n- .spec.size\n- .spec.free.z\n- .spec.free.m.k\n- .spec.nested.inner.x"
  object: {spec: {size: 1, color: red, nested: {inner: {x: 1}}, free: {z: 1, m: {k: 1}}}}
