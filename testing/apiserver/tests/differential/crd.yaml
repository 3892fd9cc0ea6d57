- script: gadgets
  steps:
  - is: the definition
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: gadgets.diff.example.com}
      spec:
        group: diff.example.com
        scope: Namespaced
        names: {plural: gadgets, singular: gadget, kind: Gadget, shortNames: [gd], categories: [toys]}
        versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.ready, labelSelectorPath: .status.selector}}
          additionalPrinterColumns:
          - {name: Size, type: integer, jsonPath: .spec.size, description: How big}
          - {name: Colour, type: string, jsonPath: .spec.colour, priority: 1}
          - {name: First, type: string, jsonPath: ".spec.parts[0].name"}
          - {name: Since, type: date, jsonPath: .status.since}
          - {name: Ok, type: boolean, jsonPath: .spec.ok}
          - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
          schema:
            openAPIV3Schema:
              type: object
              required: [spec]
              properties:
                spec:
                  type: object
                  required: [size]
                  properties:
                    size: {type: integer, minimum: 0, maximum: 100, multipleOf: 2}
                    colour: {type: string, default: red, enum: [red, green, blue]}
                    ok: {type: boolean}
                    ratio: {type: number, exclusiveMinimum: true, minimum: 0}
                    port: {x-kubernetes-int-or-string: true}
                    name: {type: string, minLength: 2, maxLength: 5, pattern: "^[a-z]+$"}
                    note: {type: string, nullable: true}
                    plain: {type: string}
                    when: {type: string, format: date-time}
                    day: {type: string, format: date}
                    mail: {type: string, format: email}
                    ip: {type: string, format: ipv4}
                    net: {type: string, format: cidr}
                    bytes: {type: string, format: byte}
                    id: {type: string, format: uuid}
                    link: {type: string, format: uri}
                    span: {type: string, format: duration}
                    small: {type: integer, format: int32}
                    tags: {type: array, x-kubernetes-list-type: set, maxItems: 3, items: {type: string}}
                    all: {type: array, minItems: 1, uniqueItems: false, items: {type: integer}}
                    parts:
                      type: array
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [name]
                      items: {type: object, required: [name], properties: {name: {type: string}, weight: {type: integer, default: 1}}}
                    free: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {known: {type: object, properties: {a: {type: string}}}}}
                    map: {type: object, maxProperties: 2, additionalProperties: {type: integer}}
                    template: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
                    nested: {type: object, default: {deep: {}}, properties: {deep: {type: object, properties: {er: {type: integer, default: 7}}}}}
                    choice: {type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]}
                    never: {type: object, properties: {a: {type: string}}, not: {required: [a]}}
                    atomic: {type: object, x-kubernetes-map-type: atomic, properties: {a: {type: string}, b: {type: string}}}
                status: {type: object, x-kubernetes-preserve-unknown-fields: true}
    only: [/spec/names, /spec/conversion, /spec/scope, /status/storedVersions, /metadata/name, /metadata/generation]
  - {is: is established, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/gadgets.diff.example.com, until: {code: 200, values: {/status/conditions/1/type: Established, /status/conditions/1/status: "True"}}, only: [/status]}
  - {is: is served, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets, until: {code: 200}}
  - {is: is discovered, do: GET /apis/diff.example.com/v1, until: {code: 200}}
  - {is: its group is discovered, do: GET /apis/diff.example.com, until: {code: 200}}
  - {is: create, do: "POST /apis/diff.example.com/v1/namespaces/$ns/gadgets?fieldManager=m", body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: a}, spec: {size: 2, unknown: 1, free: {x: "y", known: {a: b, c: d}}, parts: [{name: p}], template: {apiVersion: v1, kind: Pod, metadata: {name: t, nothing: 1}, spec: {a: b}}}, status: {ready: 1}}}
  - {is: create with nulls, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: nulls}, spec: {size: 2, note: null, colour: null}}}
  - {is: a null that may not be, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: nulls2}, spec: {size: 2, plain: null}}}
  - {is: without spec, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}}}
  - {is: without size, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {}}}
  - {is: a wrong type, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: "2"}}}
  - {is: a fraction, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2.5}}}
  - {is: too small, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: -2}}}
  - {is: too big, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 102}}}
  - {is: odd, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 3}}}
  - {is: not above zero, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, ratio: 0}}}
  - {is: no colour, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, colour: pink}}}
  - {is: too short, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, name: a}}}
  - {is: too long, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, name: abcdef}}}
  - {is: pattern, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, name: ABC}}}
  - {is: no time, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, when: noon}}}
  - {is: no day, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, day: monday}}}
  - {is: no mail, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, mail: a}}}
  - {is: no ip, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, ip: 1.2.3}}}
  - {is: no net, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, net: 1.2.3.4}}}
  - {is: no base64, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, bytes: "!"}}}
  - {is: no uuid, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, id: abc}}}
  - {is: no uri, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, link: "a b"}}}
  - {is: no duration, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, span: abc}}}
  - {is: all formats, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: formats}, spec: {size: 2, when: "2020-01-01T00:00:00Z", day: "2020-01-01", mail: a@b.c, ip: 1.2.3.4, net: 1.2.3.0/24, bytes: aGk=, id: 123e4567-e89b-12d3-a456-426614174000, link: "http://a/b", span: 1h, small: 5, port: http, ratio: 0.5}}}
  - {is: a port that is neither, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, port: true}}}
  - {is: a repeated tag, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, tags: [a, b, a]}}}
  - {is: too many tags, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, tags: [a, b, c, d]}}}
  - {is: no items, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, all: []}}}
  - {is: items of a wrong type, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, all: [1, a, 2.5]}}}
  - {is: a repeated part, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, parts: [{name: p}, {name: p}]}}}
  - {is: a part without a key, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, parts: [{weight: 3}]}}}
  - {is: too many entries, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, map: {a: 1, b: 2, c: 3}}}}
  - {is: an entry of a wrong type, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, map: {a: x}}}}
  - {is: an embedded object without a kind, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, template: {metadata: {name: A_B}}}}}
  - {is: an embedded object with bad metadata, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, template: {apiVersion: v1, kind: Pod, metadata: {name: a, labels: {"a b": c}}}}}}
  - {is: no choice, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, choice: {}}}}
  - {is: both choices, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, choice: {a: x, b: "y"}}}}
  - {is: what must not be, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b}, spec: {size: 2, never: {a: x}}}}
  - {is: several faults, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: B_B, labels: {x: a b}}, spec: {size: 3}}}
  - {is: another kind, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Other, metadata: {name: b}, spec: {size: 2}}}
  - {is: another version, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v2, kind: Gadget, metadata: {name: b}, spec: {size: 2}}}
  - {is: no metadata, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, spec: {size: 2}}}
  - {is: with a resourceVersion, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b, resourceVersion: "3"}, spec: {size: 2}}}
  - {is: labels of a wrong type, do: POST /apis/diff.example.com/v1/namespaces/$ns/gadgets, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: b, labels: {a: 1}}, spec: {size: 2}}}
  - {is: put without a version, do: PUT /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: a}, spec: {size: 4}}}
  - {is: put of absent, do: PUT /apis/diff.example.com/v1/namespaces/$ns/gadgets/zz, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: zz}, spec: {size: 4}}}
  - {is: put of absent with a version, do: PUT /apis/diff.example.com/v1/namespaces/$ns/gadgets/zz, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: zz, resourceVersion: "1"}, spec: {size: 4}}}
  - {is: patch labels, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {metadata: {labels: {l: m}}}}
  - {is: patch spec, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {spec: {size: 4}}, save: {rv: /metadata/resourceVersion}}
  - {is: patch status by the main endpoint, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {status: {ready: 9}}}
  - {is: patch status, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/status, type: merge, body: {metadata: {labels: {"n": o}}, spec: {size: 50}, status: {ready: 3, selector: "a=b", since: "2020-01-01T00:00:00Z"}}}
  - {is: read status, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/status}
  - {is: labels applied with the status, do: "PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/status?fieldManager=st", type: apply, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: a, labels: {p: q}}, spec: {size: 60}, status: {selector: "a=b"}}}
  - {is: status put without labels, do: "PUT /apis/diff.example.com/v1/namespaces/$ns/gadgets/nulls/status?fieldManager=st", body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: nulls, labels: {}}, spec: {size: 2}, status: {ready: 1}}}
  - {is: put with the old version, do: PUT /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, body: {apiVersion: diff.example.com/v1, kind: Gadget, metadata: {name: a, resourceVersion: $rv}, spec: {size: 4}}}
  - {is: patch that is invalid, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {spec: {size: 5}}}
  - {is: strategic patch, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: strategic, body: {spec: {size: 4}}}
  - {is: JSON patch, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: json-patch, body: [{op: add, path: /spec/tags, value: [a]}]}
  - {is: scale, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/scale}
  - {is: scaled, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/scale, type: merge, body: {spec: {replicas: 8}}}
  - {is: scaled too far, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/scale, type: merge, body: {spec: {replicas: 200}}}
  - {is: scaled below zero, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a/scale, type: merge, body: {spec: {replicas: -1}}}
  - {is: a table, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets, accept: table}
  - {is: a table of one, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, accept: table}
  - {is: metadata, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets/formats, accept: partial}
  - {is: by name, do: "GET /apis/diff.example.com/v1/namespaces/$ns/gadgets?fieldSelector=metadata.name%3Dformats"}
  - {is: by a field, do: "GET /apis/diff.example.com/v1/namespaces/$ns/gadgets?fieldSelector=spec.size%3D2"}
  - {is: by label, do: "GET /apis/diff.example.com/v1/namespaces/$ns/gadgets?labelSelector=l%3Dm", only: [/kind, /items/0/metadata/name]}
  - {is: delete, do: DELETE /apis/diff.example.com/v1/namespaces/$ns/gadgets/nulls}
  - {is: delete again, do: DELETE /apis/diff.example.com/v1/namespaces/$ns/gadgets/nulls}
  - {is: with a finalizer, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {metadata: {finalizers: [example.com/f]}}, only: [/metadata/finalizers, /metadata/generation]}
  - {is: delete with a finalizer, do: DELETE /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, only: [/kind, /metadata/generation, /metadata/deletionTimestamp, /metadata/deletionGracePeriodSeconds, /metadata/finalizers]}
  - {is: a new finalizer, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {metadata: {finalizers: [example.com/f, example.com/g]}}}
  - {is: the finalizer gone, do: PATCH /apis/diff.example.com/v1/namespaces/$ns/gadgets/a, type: merge, body: {metadata: {finalizers: null}}, only: [/metadata/name, /metadata/generation]}
  - {is: gone, do: GET /apis/diff.example.com/v1/namespaces/$ns/gadgets/a}
  - {is: delete all, do: DELETE /apis/diff.example.com/v1/namespaces/$ns/gadgets, only: [/kind, /apiVersion, /items/0/metadata/name]}

- script: gadgetsapplied
  steps:
  - is: the definition
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: tools.applied.example.com}
      spec:
        group: applied.example.com
        scope: Namespaced
        names: {plural: tools, kind: Tool}
        versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  properties:
                    size: {type: integer}
                    colour: {type: string, default: red}
                    tags: {type: array, x-kubernetes-list-type: set, items: {type: string}}
                    plain: {type: array, items: {type: string}}
                    parts: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name], items: {type: object, required: [name], properties: {name: {type: string}, weight: {type: integer}, grade: {type: string}}}}
                    atomic: {type: object, x-kubernetes-map-type: atomic, properties: {a: {type: string}, b: {type: string}}}
                    granular: {type: object, additionalProperties: {type: string}}
                status: {type: object, x-kubernetes-preserve-unknown-fields: true}
    only: [/spec/names, /metadata/name]
  - {is: is served, do: GET /apis/applied.example.com/v1/namespaces/$ns/tools, until: {code: 200}}
  - {is: create, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=one", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {size: 1, tags: [a, b], plain: [x, "y"], parts: [{name: p, weight: 1}], atomic: {a: b}, granular: {k: v}}}}
  - {is: another set item, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=two", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {tags: [b, c]}}, only: [/spec, /metadata/managedFields]}
  - {is: another map item, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=two", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {parts: [{name: q, weight: 2}, {name: p, grade: A}]}}, only: [/spec, /metadata/managedFields]}
  - {is: the atomic list, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=two", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {plain: [z]}}}
  - {is: the atomic map, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=two", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {atomic: {b: c}}}}
  - {is: many conflicts, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=two", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {size: 2, plain: [z], parts: [{name: p, weight: 3}], granular: {k: w}, atomic: {a: c}}}}
  - {is: an item removed, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=one", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {size: 1, tags: [a]}}, only: [/spec, /metadata/managedFields]}
  - {is: status by the main endpoint, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=three", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, status: {x: 1}}, only: [/spec, /status]}
  - {is: a repeated set item, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=three", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {tags: [z, z]}}}
  - {is: a repeated key, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=three", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {parts: [{name: z}, {name: z}]}}}
  - {is: an item without a key, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=three", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {parts: [{weight: 3}]}}}
  - {is: a wrong type, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=three", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {size: big}}}
  - {is: removed by an update, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=upd", type: merge, body: {spec: {size: null, tags: [q], granular: {m: "n"}}}, only: [/spec, /metadata/managedFields]}
  - {is: applied again, do: "PATCH /apis/applied.example.com/v1/namespaces/$ns/tools/a?fieldManager=one", type: apply, body: {apiVersion: applied.example.com/v1, kind: Tool, metadata: {name: a}, spec: {size: 1, tags: [a]}}, only: [/spec, /metadata/managedFields, /metadata/generation]}

- script: definitions
  steps:
  - {is: a wrong name, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: wrong}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: no schema, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true}]}}}
  - {is: no storage version, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: two storage versions, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}, {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: two of a name, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}, {name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: no scope, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: bad scope, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Everywhere, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: no kind, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: bad names, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Th_ing, singular: A_b, shortNames: [X_Y], listKind: Th_ing}, versions: [{name: V1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: no group, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.}, spec: {scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: a group without a dot, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def}, spec: {group: def, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: a protected group, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.x.k8s.io}, spec: {group: x.k8s.io, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: no type, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {properties: {a: {}}}}}}}]}}}
  - {is: no object at the root, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: string}}}]}}}
  - {is: unstructural, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, anyOf: [{properties: {a: {type: string, description: x}}}], properties: {a: {type: array}, b: {type: array, items: {type: object}, uniqueItems: true}, c: {type: object, properties: {x: {type: string}}, additionalProperties: {type: string}}, d: {type: unknown}}}}}}}]}}}
  - {is: forbidden metadata, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {metadata: {type: object, properties: {labels: {type: object}}}}}}}]}}}
  - {is: a bad default, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: integer, default: x}, b: {type: object, default: {q: 1}, properties: {r: {type: string}}}}}}}}}]}}}
  - {is: bad lists, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: array, x-kubernetes-list-type: map, items: {type: object, properties: {"n": {type: string}}}}, b: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [m], items: {type: object, properties: {"n": {type: string}}}}, c: {type: array, x-kubernetes-list-type: set, items: {type: object}}, d: {type: array, x-kubernetes-list-type: odd, items: {type: string}}, e: {type: string, x-kubernetes-list-type: set}, f: {type: object, x-kubernetes-map-type: odd}}}}}}}]}}}
  - {is: bad columns, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, additionalPrinterColumns: [{name: A, type: odd, jsonPath: .x}, {name: "", type: string, jsonPath: ""}, {name: B, type: string, jsonPath: ".x["}, {name: C, type: string, format: odd, jsonPath: x}], schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: bad scale, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, subresources: {scale: {specReplicasPath: .x, statusReplicasPath: spec.y, labelSelectorPath: .z}}, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: no versions, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, versions: []}}}
  - {is: webhook conversion without a webhook, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, conversion: {strategy: Webhook}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: unknown conversion, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, names: {plural: things, kind: Thing}, conversion: {strategy: Magic}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: preserveUnknownFields, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.def.example.com}, spec: {group: def.example.com, scope: Namespaced, preserveUnknownFields: true, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}

- script: twoversions
  steps:
  - {is: the definition, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.two.example.com}, spec: {group: two.example.com, scope: Cluster, names: {plural: things, kind: Thing}, versions: [{name: v1beta1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}}}}}}}, {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string, default: x}}}}}}}, {name: v1alpha1, served: false, storage: false, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: is served, do: GET /apis/two.example.com/v1/things, until: {code: 200}}
  - {is: its group, do: GET /apis/two.example.com, until: {code: 200}}
  - {is: create by the old version, do: POST /apis/two.example.com/v1beta1/things, body: {apiVersion: two.example.com/v1beta1, kind: Thing, metadata: {name: a}, spec: {a: "1"}}}
  - {is: read by the new version, do: GET /apis/two.example.com/v1/things/a}
  - {is: read by the unserved version, do: GET /apis/two.example.com/v1alpha1/things/a}
  - {is: patch by the new version, do: PATCH /apis/two.example.com/v1/things/a, type: merge, body: {spec: {b: "y"}, status: {free: 1}}}
  - {is: list by the old version, do: GET /apis/two.example.com/v1beta1/things}
  - {is: in a namespace, do: GET /apis/two.example.com/v1/namespaces/$ns/things}
  - {is: without a status endpoint, do: GET /apis/two.example.com/v1/things/a/status}
  - {is: without a scale, do: GET /apis/two.example.com/v1/things/a/scale}
  - {is: scope may not change, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, type: merge, body: {spec: {scope: Namespaced}}}
  - {is: group may not change, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, type: merge, body: {spec: {group: three.example.com}}}
  - {is: a stored version must stay, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, type: merge, body: {spec: {versions: [{name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}}
  - {is: storage moves, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, type: merge, body: {spec: {versions: [{name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string}}}}}}}, {name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string}}}}}}}]}}, only: [/status/storedVersions, /metadata/generation]}
  - {is: hold the object, do: PATCH /apis/two.example.com/v1/things/a, type: merge, body: {metadata: {finalizers: [example.com/f]}}, only: [/metadata/finalizers]}
  - {is: delete the definition, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, only: [/kind, /metadata/name, /metadata/finalizers]}
  - {is: is terminating, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, until: {code: 200, values: {/status/conditions/2/reason: InstanceDeletionInProgress}}, only: [/metadata/finalizers, /status/conditions/2/type, /status/conditions/2/status, /status/conditions/2/reason, /status/conditions/2/message]}
  - {is: labelled meanwhile, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, type: merge, body: {metadata: {labels: {a: b}}}, only: [/metadata/labels, /metadata/finalizers]}
  - {is: its object is deleted, do: GET /apis/two.example.com/v1/things/a, until: {code: 200, values: {/metadata/deletionGracePeriodSeconds: 0}}, only: [/metadata/name, /metadata/deletionGracePeriodSeconds]}
  - {is: create meanwhile, do: POST /apis/two.example.com/v1/things, body: {apiVersion: two.example.com/v1, kind: Thing, metadata: {name: b}}}
  - {is: let go, do: PATCH /apis/two.example.com/v1/things/a, type: merge, body: {metadata: {finalizers: null}}, only: [/metadata/name]}
  - {is: the definition is gone, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.two.example.com, until: {code: 404}}
  - {is: nothing is served, do: GET /apis/two.example.com/v1/things, until: {code: 404}}
  - {is: nothing is discovered, do: GET /apis/two.example.com/v1, until: {code: 404}}

# What is stored is read as what it is stored as, and an empty write brings it up to date. Each change of the definition adds a
# version, so that it can be seen to be in force.
- script: storedforms
  steps:
  - {is: the definition, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: pieces.stored.example.com}, spec: {group: stored.example.com, scope: Cluster, names: {plural: pieces, kind: Piece}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, old: {type: string}}}}}}}, {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string, default: x}}}}}}}]}}, only: [/kind]}
  - {is: is served, do: GET /apis/stored.example.com/v2/pieces, until: {code: 200}, only: [/kind]}
  - {is: stored by the old version, do: POST /apis/stored.example.com/v1/pieces, body: {apiVersion: stored.example.com/v1, kind: Piece, metadata: {name: a}, spec: {a: "1", old: "o"}}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: stored by the new version, do: POST /apis/stored.example.com/v2/pieces, body: {apiVersion: stored.example.com/v2, kind: Piece, metadata: {name: b}, spec: {a: "1"}}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a by the new version, do: GET /apis/stored.example.com/v2/pieces/a, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: b by the new version, do: GET /apis/stored.example.com/v2/pieces/b, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: b by the old version, do: GET /apis/stored.example.com/v1/pieces/b, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: an empty patch by the old version, do: PATCH /apis/stored.example.com/v1/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: an empty patch by the new version, do: PATCH /apis/stored.example.com/v2/pieces/b, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: another empty patch by the new version, do: PATCH /apis/stored.example.com/v2/pieces/b, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: the storage moves, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/pieces.stored.example.com, type: merge, body: {spec: {versions: [{name: v1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, old: {type: string}}}}}}}, {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string, default: x}}}}}}}, {name: v3, served: true, storage: false, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}, only: [/status/storedVersions]}
  - {is: is in force, do: GET /apis/stored.example.com/v3/pieces, until: {code: 200}, only: [/kind]}
  - {is: a after it moved, do: GET /apis/stored.example.com/v1/pieces/a, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a by a third version, do: GET /apis/stored.example.com/v3/pieces/a, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a is moved by an empty patch, do: PATCH /apis/stored.example.com/v1/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a is not moved again, do: PATCH /apis/stored.example.com/v1/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a by the third version, do: GET /apis/stored.example.com/v3/pieces/a, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a default is written down by an empty patch, do: PATCH /apis/stored.example.com/v2/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: and not again, do: PATCH /apis/stored.example.com/v2/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: the default is new, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/pieces.stored.example.com, type: merge, body: {spec: {versions: [{name: v1, served: false, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, old: {type: string, default: nobody}}}}}}}, {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}, b: {type: string, default: x}, c: {type: string, default: z}}}}}}}, {name: v3, served: true, storage: false, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}, {name: v4, served: true, storage: false, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}, only: [/status/storedVersions]}
  - {is: is in force too, do: GET /apis/stored.example.com/v4/pieces, until: {code: 200}, only: [/kind]}
  - {is: b by the third version, do: GET /apis/stored.example.com/v3/pieces/b, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a with a new default, do: GET /apis/stored.example.com/v2/pieces/a, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: a new default is written down too, do: PATCH /apis/stored.example.com/v2/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: and only once, do: PATCH /apis/stored.example.com/v2/pieces/a, type: merge, body: {}, only: [/spec, /metadata/generation, /metadata/resourceVersion]}
  - {is: the end, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/pieces.stored.example.com, only: [/kind]}

# Names of definitions within a group.
- script: takennames
  steps:
  - {is: the first, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: firsts.names.example.com}, spec: {group: names.example.com, scope: Cluster, names: {plural: firsts, kind: First, shortNames: [fi, fs]}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}, only: [/kind]}
  - {is: has its names, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/firsts.names.example.com, until: {code: 200, values: {/status/conditions/1/status: "True"}}, only: [/status/acceptedNames, /status/conditions/0/type, /status/conditions/0/status, /status/conditions/0/reason, /status/conditions/0/message, /status/conditions/1/type, /status/conditions/1/status, /status/conditions/1/reason]}
  - {is: the second, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: seconds.names.example.com}, spec: {group: names.example.com, scope: Cluster, names: {plural: seconds, kind: Second, shortNames: [fi]}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}, only: [/kind]}
  - {is: a short name is taken, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/seconds.names.example.com, until: {code: 200, values: {/status/conditions/0/status: "False"}}, only: [/status/acceptedNames, /status/conditions/0/type, /status/conditions/0/status, /status/conditions/0/reason, /status/conditions/0/message, /status/conditions/1/type, /status/conditions/1/status, /status/conditions/1/reason]}
  - {is: is not served, do: GET /apis/names.example.com/v1/seconds}
  - {is: the third, do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions, body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: thirds.names.example.com}, spec: {group: names.example.com, scope: Cluster, names: {plural: thirds, kind: FirstList, shortNames: [fi, fs, th]}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}, only: [/kind]}
  - {is: more is taken, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/thirds.names.example.com, until: {code: 200, values: {/status/conditions/0/status: "False"}}, only: [/status/acceptedNames, /status/conditions/0/type, /status/conditions/0/status, /status/conditions/0/reason, /status/conditions/0/message, /status/conditions/1/type, /status/conditions/1/status, /status/conditions/1/reason]}
  - {is: the second without a short name, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/seconds.names.example.com, type: merge, body: {spec: {names: {shortNames: [se]}}}, only: [/kind]}
  - {is: the second is established, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/seconds.names.example.com, until: {code: 200, values: {/status/conditions/1/status: "True"}}, only: [/status/acceptedNames, /status/conditions/0/type, /status/conditions/0/status, /status/conditions/0/reason, /status/conditions/0/message, /status/conditions/1/type, /status/conditions/1/status, /status/conditions/1/reason]}
  - {is: the second asks again, do: PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/seconds.names.example.com, type: merge, body: {spec: {names: {shortNames: [fi]}}}, only: [/kind]}
  - {is: it keeps what it has, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/seconds.names.example.com, until: {code: 200, values: {/status/conditions/0/status: "False"}}, only: [/status/acceptedNames, /status/conditions/0/type, /status/conditions/0/status, /status/conditions/0/reason, /status/conditions/0/message, /status/conditions/1/type, /status/conditions/1/status, /status/conditions/1/reason]}
  - {is: it is served as before, do: GET /apis/names.example.com/v1/seconds, until: {code: 200}, only: [/kind]}
  # It would be given the name as well, whoever is looked at first.
  - {is: the third goes, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/thirds.names.example.com, only: [/kind]}
  - {is: the third is gone, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/thirds.names.example.com, until: {code: 404}, only: [/code]}
  - {is: the first goes, do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/firsts.names.example.com, only: [/kind]}
  - {is: the first is gone, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/firsts.names.example.com, until: {code: 404}, only: [/code]}
  - {is: the second has the name, do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions/seconds.names.example.com, until: {code: 200, values: {/status/conditions/0/status: "True"}}, only: [/status/conditions/0/reason, /status/conditions/1/status]}
