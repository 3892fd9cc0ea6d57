# Structs, maps with free keys, maps that are one value, and what no schema describes.
- name: parents that become empty go too
  ops:
  - {apply: a, object: {spec: {size: 1, nested: {inner: {x: 1}}}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1}}

- name: parents stay while another owns something inside
  ops:
  - {apply: a, object: {spec: {nested: {inner: {x: 1}}}}}
  - {apply: b, object: {spec: {nested: {inner: {y: 2}}}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1, nested: {inner: {y: 2}}}}

- name: an atomic map is one field
  ops:
  - {apply: a, object: {spec: {whole: {a: "1"}}}}
  - {apply: b, object: {spec: {whole: {b: "2"}}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.whole'}
  - {apply: b, object: {spec: {whole: {b: "2"}}}, force: true}
  object: {spec: {whole: {b: "2"}}}
  managed: {b: {f:spec: {f:whole: {}}}}

- name: a granular map merges by key
  ops:
  - {apply: a, object: {spec: {labels: {p: "1", q: "2"}}}}
  - {apply: b, object: {spec: {labels: {q: "2", r: "3"}}}}
  - {apply: a, object: {spec: {labels: {p: "1"}}}}
  object: {spec: {labels: {p: "1", q: "2", r: "3"}}}

- name: below preserve-unknown-fields maps are granular and lists atomic
  ops:
  - {apply: a, object: {spec: {free: {m: {k: 1}, l: [1, 2]}}}}
  - {apply: b, object: {spec: {free: {m: {j: 2}}}}}
  - {apply: b, object: {spec: {free: {m: {j: 2}, l: [3]}}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.free.l'}
  object: {spec: {free: {m: {k: 1, j: 2}, l: [1, 2]}}}
  managed:
    a: {f:spec: {f:free: {f:m: {.: {}, f:k: {}}, f:l: {}}}}
    b: {f:spec: {f:free: {f:m: {.: {}, f:j: {}}}}}

- name: an empty struct is owned as such
  ops:
  - {apply: a, object: {spec: {nested: {}}}}
  object: {spec: {nested: {}}}
  managed: {a: {f:spec: {f:nested: {}}}}

- name: a map that becomes a leaf and back changes hands
  ops:
  - {apply: a, object: {spec: {free: {m: {k: 1}}}}}
  - {update: u, object: {spec: {free: {m: text}}}}
  - {update: v, object: {spec: {free: {m: {k: 2}}}}}
  object: {spec: {free: {m: {k: 2}}}}
  managed: {a: {f:spec: {}}, v: {f:spec: {f:free: {f:m: {.: {}, f:k: {}}}}}}
  skip-managed: [a]

- name: dropping a struct leaves what an updater added to it
  ops:
  - {apply: a, object: {spec: {nested: {inner: {x: 1}}}}}
  - {update: u, object: {spec: {nested: {inner: {x: 1, y: 2}}}}}
  - {apply: a, object: {}}
  object: {spec: {nested: {inner: {y: 2}}}}
  managed: {u: {f:spec: {f:nested: {f:inner: {f:y: {}}}}}}

- name: an empty struct in place of an applied one leaves what an updater added
  ops:
  - {apply: a, object: {spec: {nested: {inner: {x: 1}}}}}
  - {update: u, object: {spec: {nested: {inner: {x: 1, y: 2}}}}}
  - {apply: a, object: {spec: {nested: {inner: {}}}}}
  object: {spec: {nested: {inner: {y: 2}}}}
  managed:
    a: {f:spec: {f:nested: {f:inner: {}}}}
    u: {f:spec: {f:nested: {f:inner: {f:y: {}}}}}

- name: a struct whose fields an updater took over stays whole
  ops:
  - {apply: a, object: {spec: {nested: {inner: {x: 1}}}}}
  - {update: u, object: {spec: {nested: {inner: {x: 2, y: 2}}}}}
  - {apply: a, object: {spec: {nested: {}}}}
  object: {spec: {nested: {inner: {x: 2, y: 2}}}}

- name: maps in maps change in the middle
  ops:
  - {apply: a, object: {spec: {free: {x: {y: {z: 1}}}}}}
  - {apply: a, object: {spec: {free: {x: {w: {z: 1}}}}}}
  object: {spec: {free: {x: {w: {z: 1}}}}}
  managed: {a: {f:spec: {f:free: {f:x: {.: {}, f:w: {.: {}, f:z: {}}}}}}}

- name: a struct stays while another applies something in it
  ops:
  - {apply: a, object: {spec: {size: 1, nested: {inner: {x: 1}}}}}
  - {apply: b, object: {spec: {nested: {inner: {x: 1}}}}}
  - {apply: a, object: {spec: {size: 1}}}
  object: {spec: {size: 1, nested: {inner: {x: 1}}}}
  managed: {a: {f:spec: {f:size: {}}}, b: {f:spec: {f:nested: {f:inner: {f:x: {}}}}}}

- name: a set in a map changes
  ops:
  - {apply: a, object: {spec: {groups: {g: [q, r]}}}}
  - {apply: a, object: {spec: {groups: {g: [p, r]}}}}
  object: {spec: {groups: {g: [p, r]}}}
  managed: {a: {f:spec: {f:groups: {f:g: {.: {}, 'v:"p"': {}, 'v:"r"': {}}}}}}

- name: a key and the set under it change
  ops:
  - {apply: a, object: {spec: {groups: {g: [q, r]}}}}
  - {apply: a, object: {spec: {groups: {h: [p, r]}}}}
  object: {spec: {groups: {h: [p, r]}}}
  managed: {a: {f:spec: {f:groups: {f:h: {.: {}, 'v:"p"': {}, 'v:"r"': {}}}}}}

- name: a map in a map changes
  ops:
  - {apply: a, object: {spec: {tables: {t: {q: '1', r: '1'}}}}}
  - {apply: a, object: {spec: {tables: {t: {p: '1', r: '2'}}}}}
  object: {spec: {tables: {t: {p: '1', r: '2'}}}}
  managed: {a: {f:spec: {f:tables: {f:t: {.: {}, f:p: {}, f:r: {}}}}}}

- name: a key and the map under it change
  ops:
  - {apply: a, object: {spec: {tables: {t: {q: '1', r: '1'}}}}}
  - {apply: a, object: {spec: {tables: {v: {p: '1', r: '2'}}}}}
  object: {spec: {tables: {v: {p: '1', r: '2'}}}}
  managed: {a: {f:spec: {f:tables: {f:v: {.: {}, f:p: {}, f:r: {}}}}}}

- name: an unknown field beside known ones is its applier's
  ops:
  - {apply: a, object: {spec: {open: {known: 5, other: old}}}}
  - {apply: a, object: {spec: {open: {known: 6, other: new}}}}
  - {apply: b, object: {spec: {open: {other: 7}}}, conflicts: 'Apply failed with 1 conflict: conflict with "a": .spec.open.other'}
  object: {spec: {open: {known: 6, other: new}}}
  managed: {a: {f:spec: {f:open: {f:known: {}, f:other: {}}}}}

- name: a free value of another type is a conflict
  ops:
  - {apply: a, object: {spec: {free: {m: {k: 1}, l: [1], t: text}}}}
  - apply: b
    object: {spec: {free: {m: text, l: {k: 1}, t: [1]}}}
    conflicts: "Apply failed with 3 conflicts: conflicts with \"a\":\n- .spec.free.l\n- .spec.free.m\n- .spec.free.t"
  - {apply: b, object: {spec: {free: {m: text, l: {k: 1}, t: [1]}}}, force: true}
  object: {spec: {free: {m: text, l: {k: 1}, t: [1]}}}
  managed: {b: {f:spec: {f:free: {f:l: {.: {}, f:k: {}}, f:m: {}, f:t: {}}}}}

- name: of a deep tree each keeps its own branch
  ops:
  - {apply: a, object: {spec: {free: {p: {q: {}}, r: {s: {}}}}}}
  - {apply: b, object: {spec: {free: {p: {}, r: {s: {}}}}}, version: v2}
  - {update: u, object: {spec: {free: {p: {q: {t: {}}}, r: {s: {t: {}}}}}}}
  - {update: v, object: {spec: {free: {p: {q: {t: {w: {}}}}, r: {s: {t: {w: {}}}}}}}}
  - {apply: a, object: {spec: {}}, version: v3}
  object: {spec: {free: {p: null, r: {s: {t: {w: {}}}}}}}
  managed:
    a@v3: {f:spec: {}}
    b@v2: {f:spec: {f:free: {f:p: {}, f:r: {.: {}, f:s: {}}}}}
    u: {f:spec: {f:free: {f:r: {f:s: {f:t: {}}}}}}
    v: {f:spec: {f:free: {f:r: {f:s: {f:t: {f:w: {}}}}}}}
