# A definition that changes under its objects: ownership was recorded for another schema.
- name: who owned a part of what is whole now owns the whole
  ops:
  - {apply: a, object: {spec: {nested: {inner: {x: 1}}, labels: {l: v}, tags: [p], items: [{name: n, value: 1}]}}}
  - {schema: reshaped}
  - apply: b
    object: {spec: {nested: {inner: {y: 1}}, labels: {m: v}, tags: [q], items: [{name: o}]}}
    conflicts: "Apply failed with 4 conflicts: conflicts with \"a\":\n- .spec.items\n- .spec.labels\n- .spec.tags\n- .spec.nested.inner"
  - {apply: b, object: {spec: {nested: {inner: {y: 1}}, labels: {m: v}, tags: [q], items: [{name: o}]}}, force: true}
  object: {spec: {nested: {inner: {y: 1}}, labels: {m: v}, tags: [q], items: [{name: o}]}}
  managed: {b: {f:spec: {f:items: {}, f:labels: {}, f:nested: {f:inner: {}}, f:tags: {}}}}

- name: who lost all parts of a struct has no share in the whole
  ops:
  - {apply: a, object: {spec: {nested: {inner: {x: 1}}}}}
  - {apply: b, object: {spec: {nested: {inner: {x: 2}}}}, force: true}
  - {schema: reshaped}
  - {apply: c, object: {spec: {nested: {inner: {y: 1}}}}, conflicts: 'Apply failed with 1 conflict: conflict with "b": .spec.nested.inner'}
  - {apply: b, object: {spec: {nested: {inner: {y: 1}}}}}
  object: {spec: {nested: {inner: {y: 1}}}}
  managed: {b: {f:spec: {f:nested: {f:inner: {}}}}}

- name: an update makes the parts of what is whole now one, too
  ops:
  - {apply: a, object: {spec: {labels: {l: v}}}}
  - {schema: reshaped}
  - {update: u, object: {spec: {labels: {l: v}, size: 1}}}
  object: {spec: {labels: {l: v}, size: 1}}
  managed: {a: {f:spec: {f:labels: {}}}, u: {f:spec: {f:size: {}}}}

# An owned place without owned parts may as well be one that was empty, so its owner gets no more than that.
- name: who owned the whole of what has parts now owns the place and no part
  ops:
  - {apply: a, object: {spec: {whole: {a: '1', b: '1'}, order: [p]}}}
  - {apply: b, object: {spec: {whole: {b: '2'}}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.whole'}
  - {schema: reshaped}
  - {apply: b, object: {spec: {whole: {b: '2'}, order: [q]}}}
  object: {spec: {whole: {a: '1', b: '2'}, order: [p, q]}}
  managed:
    a: {f:spec: {f:order: {}, f:whole: {}}}
    b: {f:spec: {f:order: {'v:"q"': {}}, f:whole: {f:b: {}}}}

- name: items are found again by a new key that has a default
  ops:
  - {apply: a, object: {spec: {items: [{name: x, note: old}, {name: 'y', note: old}]}}}
  - {schema: defaulted}
  - {apply: a, object: {spec: {items: [{name: x, note: new}, {name: 'y', value: 1, note: new}, {name: 'y', value: 2}]}}}
  object: {spec: {items: [{name: x, note: new}, {name: 'y', value: 1, note: new}, {name: 'y', value: 2}]}}
  managed:
    a:
      f:spec:
        f:items:
          'k:{"name":"x","value":1}': {.: {}, f:name: {}, f:note: {}}
          'k:{"name":"y","value":1}': {.: {}, f:name: {}, f:note: {}, f:value: {}}
          'k:{"name":"y","value":2}': {.: {}, f:name: {}, f:value: {}}

- name: an item without a new key is another than one with it
  ops:
  - {apply: a, object: {spec: {items: [{name: x, note: old}]}}}
  - {schema: keyed}
  - {apply: a, object: {spec: {items: [{name: x, note: new}, {name: x, value: 1}]}}}
  object: {spec: {items: [{name: x, note: new}, {name: x, value: 1}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x"}': {.: {}, f:name: {}, f:note: {}}, 'k:{"name":"x","value":1}': {.: {}, f:name: {}, f:value: {}}}}}

- name: a field that becomes a key keeps its item
  ops:
  - {apply: a, object: {spec: {items: [{name: x, value: 1, note: old}]}}}
  - {schema: keyed}
  - {apply: a, object: {spec: {items: [{name: x, value: 1, note: new}, {name: x, value: 2}]}}}
  object: {spec: {items: [{name: x, value: 1, note: new}, {name: x, value: 2}]}}
  managed:
    a: {f:spec: {f:items: {'k:{"name":"x","value":1}': {.: {}, f:name: {}, f:note: {}, f:value: {}}, 'k:{"name":"x","value":2}': {.: {}, f:name: {}, f:value: {}}}}}
