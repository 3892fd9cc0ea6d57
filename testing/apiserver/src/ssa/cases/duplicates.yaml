# Items that share their key. Nobody can apply them, but an updater may store them; then they are owned as one whole.
- name: values that stand twice have one owner
  ops:
  - {update: u, object: {spec: {tags: [p, p, r, s]}}}
  object: {spec: {tags: [p, p, r, s]}}
  managed: {u: {f:spec: {.: {}, f:tags: {.: {}, 'v:"p"': {}, 'v:"r"': {}, 'v:"s"': {}}}}}

- name: who repeats a value owns it
  ops:
  - {update: u, object: {spec: {tags: [p, r]}}}
  - {update: v, object: {spec: {tags: [p, p, r]}}}
  object: {spec: {tags: [p, p, r]}}
  managed: {u: {f:spec: {.: {}, f:tags: {.: {}, 'v:"r"': {}}}}, v: {f:spec: {f:tags: {'v:"p"': {}}}}}

- name: who takes a repetition away owns the value
  ops:
  - {update: u, object: {spec: {tags: [p, p, r]}}}
  - {update: v, object: {spec: {tags: [p, r]}}}
  object: {spec: {tags: [p, r]}}
  managed: {u: {f:spec: {.: {}, f:tags: {.: {}, 'v:"r"': {}}}}, v: {f:spec: {f:tags: {'v:"p"': {}}}}}

- name: applying a repeated value once is a conflict
  ops:
  - {update: u, object: {spec: {tags: [p, p, r]}}}
  - {apply: a, object: {spec: {tags: [p]}}, conflicts: 'Apply failed with 1 conflict: conflict with "u" using example.com/v1: .spec.tags[="p"]'}
  - {apply: a, object: {spec: {tags: [p]}}, force: true}
  object: {spec: {tags: [p, r]}}
  managed: {a: {f:spec: {f:tags: {'v:"p"': {}}}}, u: {f:spec: {.: {}, f:tags: {.: {}, 'v:"r"': {}}}}}

- name: applying another value leaves the repeated ones
  ops:
  - {update: u, object: {spec: {tags: [p, p, r]}}}
  - {apply: a, object: {spec: {tags: [s]}}}
  object: {spec: {tags: [p, p, r, s]}}
  managed: {a: {f:spec: {f:tags: {'v:"s"': {}}}}, u: {f:spec: {.: {}, f:tags: {.: {}, 'v:"p"': {}, 'v:"r"': {}}}}}

- name: items with one key have one owner and no fields
  ops:
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y', value: 3}]}}}
  object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y', value: 3}]}}
  managed: {u: {f:spec: {.: {}, f:items: {.: {}, 'k:{"name":"x"}': {}, 'k:{"name":"y"}': {.: {}, f:name: {}, f:value: {}}}}}}

- name: who changes one of them owns them all
  ops:
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y'}]}}}
  - {update: v, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2, note: new}, {name: 'y'}]}}}
  object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2, note: new}, {name: 'y'}]}}
  managed:
    u: {f:spec: {.: {}, f:items: {.: {}, 'k:{"name":"y"}': {.: {}, f:name: {}}}}}
    v: {f:spec: {f:items: {'k:{"name":"x"}': {}}}}

- name: who adds a second item takes the first one from its owners
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1}, {name: 'y'}]}}}
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, note: new}, {name: 'y'}]}}}
  object: {spec: {items: [{name: x, value: 1}, {name: x, note: new}, {name: 'y'}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}}}}}
    u: {f:spec: {f:items: {'k:{"name":"x"}': {}}}}

- name: who leaves one of several items owns its fields
  ops:
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}]}}}
  - {update: v, object: {spec: {items: [{name: x, value: 1}]}}}
  object: {spec: {items: [{name: x, value: 1}]}}
  managed:
    u: {f:spec: {.: {}, f:items: {}}}
    v: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:value: {}}}}}

- name: items with one key go without a trace
  ops:
  - {update: u, object: {spec: {size: 1, items: [{name: x}, {name: x}, {name: 'y'}]}}}
  - {update: v, object: {spec: {size: 1, items: [{name: 'y'}]}}}
  object: {spec: {size: 1, items: [{name: 'y'}]}}
  managed: {u: {f:spec: {.: {}, f:size: {}, f:items: {.: {}, 'k:{"name":"y"}': {.: {}, f:name: {}}}}}}

- name: another item beside them is owned as ever
  ops:
  - {update: u, object: {spec: {items: [{name: x}, {name: x}]}}}
  - {update: v, object: {spec: {items: [{name: x}, {name: x}, {name: 'y', value: 3}]}}}
  object: {spec: {items: [{name: x}, {name: x}, {name: 'y', value: 3}]}}
  managed:
    u: {f:spec: {.: {}, f:items: {.: {}, 'k:{"name":"x"}': {}}}}
    v: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}, f:value: {}}}}}

- name: an apply elsewhere leaves them alone
  ops:
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y', value: 3}]}}}
  - {apply: a, object: {spec: {size: 5}}}
  - {apply: a, object: {spec: {items: [{name: 'y', value: 4}]}}, force: true}
  object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y', value: 4}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}, f:value: {}}}}}
    u: {f:spec: {.: {}, f:items: {.: {}, 'k:{"name":"x"}': {}, 'k:{"name":"y"}': {.: {}, f:name: {}}}}}

- name: an applied item replaces all that have its key
  ops:
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y'}]}}}
  - {apply: a, object: {spec: {items: [{name: x, value: 2}]}}, conflicts: 'Apply failed with 1 conflict: conflict with "u" using example.com/v1: .spec.items[name="x"]'}
  - {apply: a, object: {spec: {items: [{name: x, value: 3}]}}, force: true}
  object: {spec: {items: [{name: x, value: 3}, {name: 'y'}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:value: {}}}}}
    u: {f:spec: {.: {}, f:items: {.: {}, 'k:{"name":"y"}': {.: {}, f:name: {}}}}}

- name: an applier that drops an item leaves those that an updater made of it
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1}, {name: 'y'}]}}}
  - {update: u, object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y'}]}}}
  - {apply: a, object: {spec: {items: [{name: 'y'}]}}}
  object: {spec: {items: [{name: x, value: 1}, {name: x, value: 2}, {name: 'y'}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"y"}': {.: {}, f:name: {}}}}}
    u: {f:spec: {f:items: {'k:{"name":"x"}': {}}}}

- name: an environment variable that stands twice belongs to who repeated it
  kind: Deployment
  ops:
  - {apply: a, object: {spec: {template: {spec: {containers: [{name: c, env: [{name: E, value: '1'}]}]}}}}}
  - {update: u, object: {spec: {template: {spec: {containers: [{name: c, env: [{name: E, value: '1'}, {name: E, value: '2'}]}]}}}}}
  - {apply: a, object: {spec: {template: {spec: {containers: [{name: c, env: [{name: E, value: '1'}]}]}}}}, conflicts: 'Apply failed with 1 conflict: conflict with "u" using apps/v1: .spec.template.spec.containers[name="c"].env[name="E"]'}
  object: {spec: {template: {spec: {containers: [{name: c, env: [{name: E, value: '1'}, {name: E, value: '2'}]}]}}}}
  managed:
    a: {f:spec: {f:template: {f:spec: {f:containers: {'k:{"name":"c"}': {.: {}, f:name: {}}}}}}}
    u: {f:spec: {f:template: {f:spec: {f:containers: {'k:{"name":"c"}': {f:env: {'k:{"name":"E"}': {}}}}}}}}
