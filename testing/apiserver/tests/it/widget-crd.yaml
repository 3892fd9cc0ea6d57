apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: widgets.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd], categories: [toys]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.ready}
      selectableFields:
        - jsonPath: .spec.colour
      additionalPrinterColumns:
        - {name: Size, type: integer, jsonPath: .spec.size}
        - {name: Ready, type: integer, jsonPath: .status.ready}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          description: A widget for tests.
          properties:
            spec:
              type: object
              required: [size]
              x-kubernetes-validations:
                - {rule: self.size <= 100, message: size must be at most 100}
              properties:
                size: {type: integer, minimum: 0, description: How big it is.}
                colour: {type: string, default: red, enum: [red, green, blue]}
                parts:
                  type: array
                  maxItems: 10
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string}
                      weight: {type: integer}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
