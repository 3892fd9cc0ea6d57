# The schemas of the cases. `widget` is what they begin with; an operation `{schema: name}` changes to another. A name
# that ends with `_v1` ends with the name of each version in that version, and one that ends with `_only` is there in v2 alone.
widget:
  type: object
  properties:
    spec:
      type: object
      properties:
        size: {type: integer}
        color: {type: string}
        flag: {type: boolean}
        tags: {type: array, items: {type: string}, x-kubernetes-list-type: set}
        order: {type: array, items: {type: string}}
        items:
          type: array
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [name]
          items:
            type: object
            properties:
              name: {type: string}
              value: {type: integer}
              note: {type: string}
              tags: {type: array, items: {type: string}, x-kubernetes-list-type: set}
              labels: {type: object, additionalProperties: {type: string}}
        ports:
          type: array
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [port, protocol]
          items:
            type: object
            properties:
              port: {type: integer}
              protocol: {type: string, default: TCP}
              name: {type: string}
        chapters:
          type: array
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [number, part]
          items:
            type: object
            properties:
              number: {type: integer, default: 1}
              part: {type: string, default: A}
              lines:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [page, line]
                items:
                  type: object
                  properties:
                    page: {type: number, default: 2.0}
                    line: {type: integer, default: 3}
                    text: {type: string}
        whole:
          type: object
          x-kubernetes-map-type: atomic
          properties: {a: {type: string}, b: {type: string}}
        nested:
          type: object
          properties:
            inner: {type: object, properties: {x: {type: integer}, y: {type: integer}}}
        free: {type: object, x-kubernetes-preserve-unknown-fields: true}
        open: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {known: {type: integer}}}
        labels: {type: object, additionalProperties: {type: string}}
        price_v1: {type: integer}
        note_only: {type: string}
        box_v1: {type: object, properties: {x: {type: integer}, y: {type: integer}}}
        groups: {type: object, additionalProperties: {type: array, items: {type: string}, x-kubernetes-list-type: set}}
        tables: {type: object, additionalProperties: {type: object, additionalProperties: {type: string}}}
    status:
      type: object
      properties: {ready: {type: boolean}}

# What merges in parts there is whole here, and the other way round.
reshaped:
  type: object
  properties:
    spec:
      type: object
      properties:
        size: {type: integer}
        tags: {type: array, items: {type: string}, x-kubernetes-list-type: atomic}
        order: {type: array, items: {type: string}, x-kubernetes-list-type: set}
        items: {type: array, items: {type: object, properties: {name: {type: string}, value: {type: integer}}}}
        whole: {type: object, properties: {a: {type: string}, b: {type: string}}}
        nested:
          type: object
          properties:
            inner: {type: object, x-kubernetes-map-type: atomic, properties: {x: {type: integer}, y: {type: integer}}}
        labels: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}

# The items have a second key.
keyed:
  type: object
  properties:
    spec:
      type: object
      properties:
        items:
          type: array
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [name, value]
          items: {type: object, properties: {name: {type: string}, value: {type: integer}, note: {type: string}}}

# The second key has a default.
defaulted:
  type: object
  properties:
    spec:
      type: object
      properties:
        items:
          type: array
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [name, value]
          items: {type: object, properties: {name: {type: string}, value: {type: integer, default: 1}, note: {type: string}}}
