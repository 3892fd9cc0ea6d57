# Several versions of one kind. With `webhook`, fields have other names in each (see the schemas).
- name: a conflict names the field as its owner does
  webhook: true
  ops:
  - {apply: a, object: {spec: {price_v1: 1, size: 1}}}
  - {apply: b, object: {spec: {price_v2: 2}}, version: v2, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.price_v1'}
  - {apply: b, object: {spec: {price_v2: 2}}, version: v2, force: true}
  object: {spec: {price_v2: 2, size: 1}}
  managed: {a: {f:spec: {f:size: {}}}, b@v2: {f:spec: {f:price_v2: {}}}}

- name: a renamed field goes with its only applier
  webhook: true
  ops:
  - {apply: a, object: {spec: {size: 1, price_v1: 1}}}
  - {apply: a, object: {spec: {size: 1}}, version: v2}
  object: {spec: {size: 1}}
  managed: {a@v2: {f:spec: {f:size: {}}}}

- name: a renamed field stays while another applies it
  webhook: true
  ops:
  - {apply: a, object: {spec: {size: 1, price_v1: 1}}}
  - {apply: b, object: {spec: {price_v2: 1}}, version: v2}
  - {apply: a, object: {spec: {size: 1}}, version: v3}
  object: {spec: {size: 1, price_v3: 1}}
  managed: {a@v3: {f:spec: {f:size: {}}}, b@v2: {f:spec: {f:price_v2: {}}}}

- name: a renamed field stays while an updater owns it
  webhook: true
  ops:
  - {update: u, object: {spec: {size: 1, price_v1: 1}}}
  - {apply: a, object: {spec: {size: 1, price_v2: 1}}, version: v2}
  - {apply: a, object: {spec: {size: 1}}, version: v3}
  object: {spec: {size: 1, price_v3: 1}}
  managed: {a@v3: {f:spec: {f:size: {}}}, u: {f:spec: {.: {}, f:price_v1: {}, f:size: {}}}}

- name: an updater takes a field under another name
  webhook: true
  ops:
  - {apply: a, object: {spec: {size: 1, price_v1: 1}}}
  - {update: u, object: {spec: {size: 1, price_v2: 2}}, version: v2}
  object: {spec: {size: 1, price_v2: 2}}
  managed: {a: {f:spec: {f:size: {}}}, u@v2: {f:spec: {f:price_v2: {}}}}

- name: a renamed struct goes with its only applier
  webhook: true
  ops:
  - {apply: a, object: {spec: {size: 1, box_v1: {x: 1}}}}
  - {apply: a, object: {spec: {size: 1}}, version: v2}
  object: {spec: {size: 1}}

- name: a renamed struct stays while another applies something in it
  webhook: true
  ops:
  - {apply: a, object: {spec: {size: 1, box_v1: {x: 1, 'y': 1}}}}
  - {apply: b, object: {spec: {box_v2: {x: 1}}}, version: v2}
  - {apply: a, object: {spec: {size: 1}}, version: v3}
  object: {spec: {size: 1, box_v3: {x: 1}}}
  managed: {a@v3: {f:spec: {f:size: {}}}, b@v2: {f:spec: {f:box_v2: {f:x: {}}}}}

- name: of renamed keys each applier keeps its own
  webhook: true
  ops:
  - {apply: a, object: {spec: {free: {p_v1: {q_v1: {}}, r_v1: {s_v1: {}}}}}}
  - {apply: b, object: {spec: {free: {p_v2: {}, r_v2: {s_v2: {}}}}}, version: v2}
  - {update: u, object: {spec: {free: {p_v3: {q_v3: {t_v3: {}}}, r_v3: {s_v3: {t_v3: {}}}}}}, version: v3}
  - {apply: a, object: {spec: {}}}
  object: {spec: {free: {p_v1: null, r_v1: {s_v1: {t_v1: {}}}}}}
  managed:
    a: {f:spec: {}}
    b@v2: {f:spec: {f:free: {f:p_v2: {}, f:r_v2: {.: {}, f:s_v2: {}}}}}
    u@v3: {f:spec: {f:free: {f:r_v3: {f:s_v3: {f:t_v3: {}}}}}}

- name: labels of several versions merge
  webhook: true
  ops:
  - {apply: a, object: {metadata: {labels: {l: v}}, spec: {price_v1: 1}}}
  - {apply: b, object: {metadata: {labels: {m: v}}}, version: v2}
  - {apply: a, object: {metadata: {labels: {n: v}}}, version: v3}
  object: {}
  managed: {a@v3: {f:metadata: {f:labels: {f:n: {}}}}, b@v2: {f:metadata: {f:labels: {f:m: {}}}}}

- name: the same configuration does not bring back what the version of another has lost
  webhook: true
  ops:
  - {apply: a, object: {spec: {size: 1, note_only: x}}, version: v2}
  - {update: u, object: {metadata: {labels: {l: v}}, spec: {size: 1}}}
  - {apply: a, object: {spec: {size: 1, note_only: x}}, version: v2}
  object: {spec: {size: 1}}

# As in Kubernetes: a definition must not lose a version that entries still name.
- name: an entry of a version that is gone stops every apply
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {gone: v1}
  - {apply: a, object: {spec: {size: 1}}, version: v2, invalid: 'request to convert CR to an invalid group/version: example.com/v1'}
  - {apply: b, object: {spec: {color: red}}, version: v2, force: true, invalid: 'request to convert CR to an invalid group/version: example.com/v1'}
  object: {spec: {size: 1}}
  managed: {a: {f:spec: {f:size: {}}}}

- name: an update over an entry of a version that is gone clears all entries
  ops:
  - {apply: a, object: {spec: {size: 1}}}
  - {apply: b, object: {spec: {color: red}}, version: v2}
  - {gone: v1}
  - {update: u, object: {spec: {size: 2, color: red}}, version: v2}
  - {apply: a, object: {spec: {size: 2}}, version: v2}
  object: {spec: {size: 2, color: red}}
  managed: {a@v2: {f:spec: {f:size: {}}}, before-first-apply@v2: {f:spec: {.: {}, f:color: {}, f:size: {}}}}
