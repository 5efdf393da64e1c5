# The custom resource of the example operators, python/examples/websites.py and typescript/examples/websites.ts.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: websites.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Website, plural: websites}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [image]
              properties:
                image: {type: string}
                replicas: {type: integer, minimum: 0, maximum: 1000, default: 1}
                paused: {type: boolean, default: false}
            status:
              type: object
              properties:
                readyReplicas: {type: integer}
                observedGeneration: {type: integer}
