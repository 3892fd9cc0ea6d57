# Keyed lists, sets, and lists that are one value.
- name: two appliers own different items of a keyed list
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1}]}}}
  - {apply: b, object: {spec: {items: [{name: y, value: 2}]}}}
  object: {spec: {items: [{name: x, value: 1}, {name: y, value: 2}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:value: {}}}}}
    b: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}, f:value: {}}}}}

- name: two appliers own different fields of one item
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1}]}}}
  - {apply: b, object: {spec: {items: [{name: x, note: hi}]}}}
  - {apply: a, object: {spec: {items: []}}}
  object: {spec: {items: [{name: x, note: hi}]}}

- name: dropping an item removes it
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1}, {name: y, value: 2}]}}}
  - {apply: a, object: {spec: {items: [{name: y, value: 2}]}}}
  object: {spec: {items: [{name: y, value: 2}]}}

- name: an item's conflict names the item by its key
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1}]}}}
  - {apply: b, object: {spec: {items: [{name: x, value: 2}]}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.items[name="x"].value'}
  object: {spec: {items: [{name: x, value: 1}]}}

- name: an absent key counts as its default
  ops:
  - {apply: a, object: {spec: {ports: [{port: 80, protocol: TCP, name: web}]}}}
  - {apply: b, object: {spec: {ports: [{port: 80, name: web}, {port: 80, protocol: UDP}]}}}
  object: {spec: {ports: [{port: 80, protocol: TCP, name: web}, {port: 80, protocol: UDP}]}}
  managed:
    a: {f:spec: {f:ports: {'k:{"port":80,"protocol":"TCP"}': {.: {}, f:name: {}, f:port: {}, f:protocol: {}}}}}
    b: {f:spec: {f:ports: {'k:{"port":80,"protocol":"TCP"}': {.: {}, f:name: {}, f:port: {}}, 'k:{"port":80,"protocol":"UDP"}': {.: {}, f:port: {}, f:protocol: {}}}}}

- name: an item without its key is refused
  ops:
  - {apply: a, object: {spec: {items: [{value: 1}]}}, invalid: 'omits all key fields ["name"]'}
  object: {}

- name: the same key twice is refused
  ops:
  - {apply: a, object: {spec: {items: [{name: x}, {name: x}]}}, invalid: 'duplicate entries for key [name="x"]'}
  - {apply: a, object: {spec: {tags: [x, x]}}, invalid: 'duplicate entries for key [="x"]'}
  object: {}

- name: applied items come in the applied order and others keep their place
  ops:
  - {update: u, object: {spec: {items: [{name: a}, {name: only}, {name: c}]}}}
  - {apply: x, object: {spec: {items: [{name: c}, {name: a}, {name: new}]}}}
  object: {spec: {items: [{name: only}, {name: c}, {name: a}, {name: new}]}}

- name: sets merge by value
  ops:
  - {apply: a, object: {spec: {tags: [x, y]}}}
  - {apply: b, object: {spec: {tags: [y, z]}}}
  - {apply: a, object: {spec: {tags: [x]}}}
  object: {spec: {tags: [x, y, z]}}
  managed: {a: {f:spec: {f:tags: {'v:"x"': {}}}}, b: {f:spec: {f:tags: {'v:"y"': {}, 'v:"z"': {}}}}}

- name: an atomic list is one field
  ops:
  - {apply: a, object: {spec: {order: [p, q]}}}
  - {apply: b, object: {spec: {order: [p]}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.order'}
  - {apply: b, object: {spec: {order: [r]}}, force: true}
  object: {spec: {order: [r]}}
  managed: {b: {f:spec: {f:order: {}}}}

- name: applying a set in another order reorders it
  ops:
  - {apply: a, object: {spec: {tags: [p, q, r, s]}}}
  - {apply: a, object: {spec: {tags: [p, s, r, q]}}}
  object: {spec: {tags: [p, s, r, q]}}
  managed: {a: {f:spec: {f:tags: {'v:"p"': {}, 'v:"q"': {}, 'v:"r"': {}, 'v:"s"': {}}}}}

- name: an applier can join in what an updater put between its own items
  ops:
  - {apply: a, object: {spec: {tags: [p, r]}}}
  - {update: u, object: {spec: {tags: [p, q, r, s]}}}
  - {apply: a, object: {spec: {tags: [p, q, r]}}}
  object: {spec: {tags: [p, q, r, s]}}
  managed:
    a: {f:spec: {f:tags: {'v:"p"': {}, 'v:"q"': {}, 'v:"r"': {}}}}
    u: {f:spec: {f:tags: {'v:"q"': {}, 'v:"s"': {}}}}

- name: a changed key is another item
  ops:
  - {apply: a, object: {spec: {items: [{name: old, value: 1, note: keep}]}}}
  - {apply: a, object: {spec: {items: [{name: new, value: 1}]}}}
  object: {spec: {items: [{name: new, value: 1}]}}
  managed: {a: {f:spec: {f:items: {'k:{"name":"new"}': {.: {}, f:name: {}, f:value: {}}}}}}

- name: an empty keyed list is nobody's
  ops:
  - {apply: a, object: {spec: {size: 1, items: []}}}
  - {apply: b, object: {spec: {items: [{name: one}]}}}
  - {apply: a, object: {spec: {size: 1, items: []}}}
  object: {spec: {size: 1, items: [{name: one}]}}
  managed: {a: {f:spec: {f:size: {}}}, b: {f:spec: {f:items: {'k:{"name":"one"}': {.: {}, f:name: {}}}}}}

- name: a set grows in the applied order
  ops:
  - {apply: a, object: {spec: {tags: [p, r]}}}
  - {apply: a, object: {spec: {tags: [p, q, r, s]}}}
  object: {spec: {tags: [p, q, r, s]}}
  managed: {a: {f:spec: {f:tags: {'v:"p"': {}, 'v:"q"': {}, 'v:"r"': {}, 'v:"s"': {}}}}}

- name: a set shrinks to what is applied
  ops:
  - {apply: a, object: {spec: {tags: [p, q, r, s]}}}
  - {apply: a, object: {spec: {tags: [p, r]}}}
  object: {spec: {tags: [p, r]}}
  managed: {a: {f:spec: {f:tags: {'v:"p"': {}, 'v:"r"': {}}}}}

- name: applied values go between those that an updater added
  ops:
  - {apply: a, object: {spec: {tags: [p, r]}}}
  - {update: u, object: {spec: {tags: [p, q, r, s]}}}
  - {apply: a, object: {spec: {tags: [p, p2, r, r2]}}}
  object: {spec: {tags: [p, q, p2, r, s, r2]}}
  managed:
    a: {f:spec: {f:tags: {'v:"p"': {}, 'v:"p2"': {}, 'v:"r"': {}, 'v:"r2"': {}}}}
    u: {f:spec: {f:tags: {'v:"q"': {}, 'v:"s"': {}}}}

- name: an updater that only reorders owns nothing and is overruled
  ops:
  - {apply: a, object: {spec: {tags: [p, q, r, s]}}}
  - {update: u, object: {spec: {tags: [p, s, r, q]}}}
  - {apply: a, object: {spec: {tags: [p, q, r, s]}}}
  object: {spec: {tags: [p, q, r, s]}}
  managed: {a: {f:spec: {f:tags: {'v:"p"': {}, 'v:"q"': {}, 'v:"r"': {}, 'v:"s"': {}}}}}

- name: an emptied set keeps the values of others
  ops:
  - {apply: a, object: {spec: {tags: [p]}}}
  - {apply: b, object: {spec: {tags: [q]}}}
  - {apply: a, object: {spec: {tags: []}}}
  object: {spec: {tags: [q]}}

- name: a dropped item goes and another applier's stays
  ops:
  - {apply: a, object: {spec: {items: [{name: x}, {name: 'y'}]}}}
  - {apply: b, object: {spec: {items: [{name: z}]}}, version: v2}
  - {apply: a, object: {spec: {items: [{name: x}]}}, version: v3}
  object: {spec: {items: [{name: x}, {name: z}]}}
  managed:
    a@v3: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}}}}}
    b@v2: {f:spec: {f:items: {'k:{"name":"z"}': {.: {}, f:name: {}}}}}

- name: a dropped item stays while another applies it
  ops:
  - {apply: a, object: {spec: {items: [{name: x}, {name: 'y'}, {name: z, value: 1}]}}}
  - {apply: b, object: {spec: {items: [{name: z}, {name: new}]}}}
  - {apply: a, object: {spec: {items: [{name: x}]}}}
  object: {spec: {items: [{name: x}, {name: z}, {name: new}]}}

- name: an item is shared field by field
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 0}]}}}
  - {apply: b, object: {spec: {items: [{name: x, value: 0}]}}}
  object: {spec: {items: [{name: x, value: 0}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:value: {}}}}}
    b: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:value: {}}}}}

- name: a key that is left out is found by its default
  ops:
  - {apply: a, object: {spec: {ports: [{port: 80, protocol: TCP, name: web}]}}}
  - {apply: b, object: {spec: {ports: [{port: 80, name: api}]}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.ports[port=80,protocol="TCP"].name'}
  object: {spec: {ports: [{port: 80, protocol: TCP, name: web}]}}

- name: a default key that is sent makes no second item
  ops:
  - {apply: a, object: {spec: {ports: [{port: 80}, {port: 80}]}}, invalid: 'duplicate entries for key [port=80,protocol="TCP"]'}
  - {apply: a, object: {spec: {ports: [{port: 80}, {port: 80, protocol: TCP}]}}, invalid: 'duplicate entries for key [port=80,protocol="TCP"]'}
  - {apply: a, object: {spec: {ports: [{port: 80}, {port: 80, protocol: UDP}]}}}
  object: {spec: {ports: [{port: 80}, {port: 80, protocol: UDP}]}}

- name: items in items have default keys, of any number type
  ops:
  - {apply: a, object: {spec: {chapters: [{lines: [{text: hi}]}]}}}
  - {apply: a, object: {spec: {chapters: [{lines: [{text: hi, page: 2}]}]}}}
  object: {spec: {chapters: [{lines: [{text: hi, page: 2}]}]}}
  managed:
    a: {f:spec: {f:chapters: {'k:{"number":1,"part":"A"}': {.: {}, f:lines: {'k:{"line":3,"page":2}': {.: {}, f:page: {}, f:text: {}}}}}}}

- name: a set in an item changes
  ops:
  - {apply: a, object: {spec: {items: [{name: x, tags: [q, r]}]}}}
  - {apply: a, object: {spec: {items: [{name: x, tags: [p, r]}]}}}
  object: {spec: {items: [{name: x, tags: [p, r]}]}}
  managed: {a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:tags: {'v:"p"': {}, 'v:"r"': {}}}}}}}

- name: an item and the set in it change
  ops:
  - {apply: a, object: {spec: {items: [{name: x, tags: [q, r]}]}}}
  - {apply: a, object: {spec: {items: [{name: 'y', tags: [p, r]}]}}}
  object: {spec: {items: [{name: 'y', tags: [p, r]}]}}
  managed: {a: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}, f:tags: {'v:"p"': {}, 'v:"r"': {}}}}}}}

- name: a map in an item changes
  ops:
  - {apply: a, object: {spec: {items: [{name: x, labels: {q: '1', r: '1'}}]}}}
  - {apply: a, object: {spec: {items: [{name: x, labels: {p: '1', r: '2'}}]}}}
  object: {spec: {items: [{name: x, labels: {p: '1', r: '2'}}]}}
  managed: {a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:labels: {f:p: {}, f:r: {}}}}}}}

- name: of an item that two apply each keeps its own values
  ops:
  - {apply: a, object: {spec: {items: [{name: x}, {name: 'y', tags: [q]}]}}}
  - {apply: b, object: {spec: {items: [{name: 'y', tags: [r]}]}}}
  - {update: u, object: {spec: {items: [{name: x}, {name: 'y', tags: [q, r, s]}]}}}
  - {apply: a, object: {spec: {items: [{name: x}]}}}
  object: {spec: {items: [{name: x}, {name: 'y', tags: [r, s]}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}}}}}
    b: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}, f:tags: {'v:"r"': {}}}}}}
    u: {f:spec: {f:items: {'k:{"name":"y"}': {f:tags: {'v:"s"': {}}}}}}

- name: an item that only one applied goes with what an updater put into it
  ops:
  - {apply: a, object: {spec: {items: [{name: x}, {name: 'y', tags: [q]}]}}}
  - {apply: b, object: {spec: {items: [{name: x, tags: [r]}]}}}
  - {update: u, object: {spec: {items: [{name: x, tags: [r]}, {name: 'y', tags: [q, s]}]}}}
  - {apply: a, object: {spec: {items: [{name: x}]}}}
  object: {spec: {items: [{name: x, tags: [r]}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}}}}}
    b: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:tags: {'v:"r"': {}}}}}}

- name: what cannot be an item is refused
  ops:
  - {apply: a, object: {spec: {items: ['y']}}, invalid: may not have non-map elements}
  - {apply: a, object: {spec: {items: [null]}}, invalid: may not have a null element}
  - {apply: a, object: {spec: {tags: [null]}}, invalid: explicit null}
  object: {}
