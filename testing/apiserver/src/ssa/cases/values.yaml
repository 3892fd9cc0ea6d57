# The steps that ownership is made of, on values like the `spec` of the schema `widget`.

# How two values differ, which goes both ways; and, where it is told, what the new one laid over the old one gives.
differences:
- {old: {size: 1, free: {v: 1}}, new: {size: 1, free: {v: 1}}, merged: {size: 1, free: {v: 1}}}
- {old: {size: 1}, new: {color: red}, removed: {f:size: {}}, added: {f:color: {}}, merged: {size: 1, color: red}}
- {old: {size: 1}, new: {size: 2, flag: true}, modified: {f:size: {}}, added: {f:flag: {}}, merged: {size: 2, flag: true}}
# Nothing, null and empty are three values.
- {old: {}, new: {nested: {}}, added: {f:nested: {}}, merged: {nested: {}}}
- {old: {}, new: {nested: null}, added: {f:nested: {}}, merged: {nested: null}}
- {old: {nested: null}, new: {nested: {}}, modified: {f:nested: {}}, merged: {nested: {}}}
- {old: {}, new: {labels: {}}, added: {f:labels: {}}, merged: {labels: {}}}
- {old: {labels: null}, new: {labels: {}}, modified: {f:labels: {}}, merged: {labels: {}}}
- {old: {}, new: {tags: []}, added: {f:tags: {}}, merged: {tags: []}}
- {old: {tags: null}, new: {tags: []}, modified: {f:tags: {}}, merged: {tags: []}}
- {old: {}, new: {order: null}, added: {f:order: {}}, merged: {order: null}}
- {old: {order: null}, new: {order: []}, modified: {f:order: {}}, merged: {order: []}}
- {old: {order: [a, b]}, new: {order: null}, modified: {f:order: {}}, merged: {order: null}}
- {old: {order: [a, b]}, new: {order: []}, modified: {f:order: {}}, merged: {order: []}}
- {old: {order: [a, a, a]}, new: {order: [a, a]}, modified: {f:order: {}}, merged: {order: [a, a]}}
- {old: {whole: {a: '1'}}, new: {whole: {b: '1'}}, modified: {f:whole: {}}, merged: {whole: {b: '1'}}}
- {old: {whole: {a: '1'}}, new: {whole: {}}, modified: {f:whole: {}}, merged: {whole: {}}}
# Sets.
- {old: {tags: [a, b]}, new: {tags: [a, b, c]}, added: {f:tags: {'v:"c"': {}}}, merged: {tags: [a, b, c]}}
- {old: {tags: [a, b, c]}, new: {tags: []}, removed: {f:tags: {'v:"a"': {}, 'v:"b"': {}, 'v:"c"': {}}}, merged: {tags: [a, b, c]}}
- {old: {tags: null}, new: {tags: [a]}, added: {f:tags: {'v:"a"': {}}}, merged: {tags: [a]}}
- {old: {tags: [a]}, new: {tags: [b]}, removed: {f:tags: {'v:"a"': {}}}, added: {f:tags: {'v:"b"': {}}}, merged: {tags: [a, b]}}
- {old: {tags: [a, a]}, new: {tags: [a, a]}}
- {old: {tags: [a, a]}, new: {tags: [a, a, a]}, modified: {f:tags: {'v:"a"': {}}}}
- {old: {tags: [a, a, b]}, new: {tags: [a, b]}, removed: {f:tags: {'v:"a"': {}}}, added: {f:tags: {'v:"a"': {}}}, merged: {tags: [a, b]}}
- {old: {tags: [a, a, b]}, new: {tags: [b]}, removed: {f:tags: {'v:"a"': {}}}, merged: {tags: [a, a, b]}}
# Keyed lists.
- old: {}
  new: {items: [{name: a, labels: {l: v}}]}
  added: {f:items: {.: {}, 'k:{"name":"a"}': {.: {}, f:name: {}, f:labels: {.: {}, f:l: {}}}}}
  merged: {items: [{name: a, labels: {l: v}}]}
- old: {items: [{name: a, labels: {l: v}}]}
  new: {items: [{name: a, labels: {l: w}}]}
  modified: {f:items: {'k:{"name":"a"}': {f:labels: {f:l: {}}}}}
  merged: {items: [{name: a, labels: {l: w}}]}
- old: {items: [{name: a, value: 1}, {name: b}]}
  new: {items: [{name: a, value: 1}, {name: c}]}
  removed: {f:items: {'k:{"name":"b"}': {.: {}, f:name: {}}}}
  added: {f:items: {'k:{"name":"c"}': {.: {}, f:name: {}}}}
  merged: {items: [{name: a, value: 1}, {name: b}, {name: c}]}
- {old: {items: [{name: b}]}, new: {items: [{name: a}, {name: b}, {name: c}]}, merged: {items: [{name: a}, {name: b}, {name: c}]}, added: {f:items: {'k:{"name":"a"}': {.: {}, f:name: {}}, 'k:{"name":"c"}': {.: {}, f:name: {}}}}}
- old: {items: [{name: a, value: 1}]}
  new: {items: [{name: a, value: 1}, {name: a, value: 2}]}
  removed: {f:items: {'k:{"name":"a"}': {.: {}, f:name: {}, f:value: {}}}}
  added: {f:items: {'k:{"name":"a"}': {}}}
- {old: {ports: [{port: 80}]}, new: {ports: [{port: 80, protocol: TCP}]}, added: {f:ports: {'k:{"port":80,"protocol":"TCP"}': {f:protocol: {}}}}, merged: {ports: [{port: 80, protocol: TCP}]}}
# What no schema describes: maps merge, lists do not, and a value may change its type.
- {old: {free: {v: {}}}, new: {free: {v: 1}}, modified: {f:free: {f:v: {}}}, merged: {free: {v: 1}}}
- {old: {free: {v: 1}}, new: {free: {v: {a: {b: 1}}}}, modified: {f:free: {f:v: {}}}, added: {f:free: {f:v: {f:a: {.: {}, f:b: {}}}}}, merged: {free: {v: {a: {b: 1}}}}}
- {old: {free: {v: null}}, new: {free: {v: {}}}, modified: {f:free: {f:v: {}}}, merged: {free: {v: {}}}}
- {old: {free: {v: null}}, new: {free: {v: {a: {}}}}, added: {f:free: {f:v: {f:a: {}}}}, merged: {free: {v: {a: {}}}}}
- {old: {free: {v: null}}, new: {free: {v: [a]}}, modified: {f:free: {f:v: {}}}, merged: {free: {v: [a]}}}
- {old: {free: {v: null}}, new: {free: {v: a}}, modified: {f:free: {f:v: {}}}, merged: {free: {v: a}}}
- {old: {free: {v: [a]}}, new: {free: {v: a}}, modified: {f:free: {f:v: {}}}, merged: {free: {v: a}}}
- {old: {free: {v: {a: {}}}}, new: {free: {v: [a]}}, modified: {f:free: {f:v: {}}}, removed: {f:free: {f:v: {f:a: {}}}}, merged: {free: {v: [a]}}}
- {old: {free: {a: {b: {c: {}}}}}, new: {free: {a: {b: {}}}}, removed: {f:free: {f:a: {f:b: {f:c: {}}}}}, merged: {free: {a: {b: {c: {}}}}}}
- {old: {free: {a: {}}}, new: {free: {b: {}}}, removed: {f:free: {f:a: {}}}, added: {f:free: {f:b: {}}}, merged: {free: {a: {}, b: {}}}}
- {old: {free: {l: [{k: a, i: 1}]}}, new: {free: {l: [{k: a, i: 2}]}}, modified: {f:free: {f:l: {}}}, merged: {free: {l: [{k: a, i: 2}]}}}
- {old: {free: {n: 1, l: [null], m: {i: 2}}}, new: {free: {n: 2, l: [v], m: {k: n}}}, modified: {f:free: {f:n: {}, f:l: {}}}, removed: {f:free: {f:m: {f:i: {}}}}, added: {f:free: {f:m: {f:k: {}}}}, merged: {free: {n: 2, l: [v], m: {i: 2, k: n}}}}

# Where the items of a merged list stand, each a letter: applied ones in the applied order, live ones after their live
# neighbour. Live ones may stand several times, until they are applied.
orders:
- {live: xy, applied: yx, merged: yx}
- {live: pqr, applied: '', merged: pqr}
- {live: '', applied: pqr, merged: pqr}
- {live: pqr, applied: stu, merged: pqrstu}
- {live: pqr, applied: rq, merged: prq}
- {live: pqr, applied: rp, merged: qrp}
- {live: pqrst, applied: rmnt, merged: pqrsmnt}
- {live: rstu, applied: prt, merged: prstu}
- {live: pqrxyz, applied: stxyz, merged: pqrstxyz}
- {live: pqrs, applied: stup, merged: qrstup}
- {live: klmnopqr, applied: 1p2m3, merged: klno1pqr2m3}
- {live: pqq, applied: r, merged: pqqr}
- {live: pqq, applied: q, merged: pq}
- {live: ppqq, applied: qrs, merged: ppqrs}
- {live: pqrstr, applied: 1qts, merged: p1qrtrs}

# What somebody who applies a value owns.
sets:
- {value: {size: 1, color: null, flag: false}, set: {f:size: {}, f:color: {}, f:flag: {}}}
- {value: {tags: [a, b]}, set: {f:tags: {'v:"a"': {}, 'v:"b"': {}}}}
- {value: {whole: {a: '1'}}, set: {f:whole: {}}}
- {value: {whole: {}}, set: {f:whole: {}}}
- {value: {whole: null}, set: {f:whole: {}}}
- {value: {order: [a, a]}, set: {f:order: {}}}
- {value: {size: 1, tags: [], items: []}, set: {f:size: {}}}
- {value: {order: []}, set: {f:order: {}}}
- {value: {order: null}, set: {f:order: {}}}
- {value: {nested: {}}, set: {f:nested: {}}}
- {value: {nested: {inner: {x: 1}}}, set: {f:nested: {f:inner: {f:x: {}}}}}
- {value: {labels: {l: v}}, set: {f:labels: {f:l: {}}}}
- {value: {tables: {t: {l: v}}}, set: {f:tables: {f:t: {.: {}, f:l: {}}}}}
- {value: {ports: [{port: 1}, {port: 1, protocol: UDP}]}, set: {f:ports: {'k:{"port":1,"protocol":"TCP"}': {.: {}, f:port: {}}, 'k:{"port":1,"protocol":"UDP"}': {.: {}, f:port: {}, f:protocol: {}}}}}
- {value: {free: {m: {a: 1, b: {}}, l: [{a: 1}], e: [], n: null}}, set: {f:free: {f:m: {.: {}, f:a: {}, f:b: {}}, f:l: {}, f:e: {}, f:n: {}}}}

# What is left without some paths.
removals:
- {value: {}, remove: {f:size: {}}, left: null}
- {value: {size: 1, labels: {l: v}}, remove: {f:labels: {f:l: {}}}, left: {size: 1, labels: null}}
- {value: {size: 1, tags: [a]}, remove: {f:tags: {'v:"a"': {}}}, left: {size: 1, tags: null}}
- {value: {size: 1, color: red}, remove: {f:size: {}}, left: {color: red}}
- {value: {size: 1, nested: {}}, remove: {f:size: {}}, left: {nested: {}}}
- {value: {size: 1, nested: {inner: {x: 1}}}, remove: {f:nested: {}}, left: {size: 1}}
- {value: {nested: {inner: {x: 1, y: 2}}}, remove: {f:nested: {f:inner: {f:x: {}}}}, left: {nested: {inner: {y: 2}}}}
- {value: {labels: {l: v, m: v}}, remove: {f:labels: {f:l: {}}}, left: {labels: {m: v}}}
- {value: {tags: [a, b]}, remove: {f:tags: {'v:"a"': {}}}, left: {tags: [b]}}
- {value: {tags: [a, b]}, remove: {f:tags: {f:a: {}}}, left: {tags: [a, b]}}
- {value: {tags: [a, b, a]}, remove: {f:tags: {'v:"a"': {}}}, left: {tags: [b]}}
- {value: {items: [{name: a, value: 1}, {name: b, value: 1}]}, remove: {f:items: {'k:{"name":"a"}': {}}}, left: {items: [{name: b, value: 1}]}}
- {value: {items: [{name: a, value: 1}, {name: b, value: 1}]}, remove: {f:items: {'k:{"name":"a"}': {f:value: {}}}}, left: {items: [{name: a}, {name: b, value: 1}]}}
- {value: {order: [a, b]}, remove: {f:order: {'v:"a"': {}}}, left: {order: [a, b]}}
- {value: {whole: {a: '1'}}, remove: {f:whole: {f:a: {}}}, left: {whole: {a: '1'}}}
- {value: {free: {a: v, b: {c: v, d: {e: v}}}}, remove: {f:free: {f:b: {f:d: {}}}}, left: {free: {a: v, b: {c: v}}}}
