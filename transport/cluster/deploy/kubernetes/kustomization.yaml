# Three nodes of `quorate serve`, with TLS, HTTPS and tokens. docs/operations.md has the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [base]
images:
  - {name: quorate, newName: registry.example/quorate, newTag: "1"}
patches:
  - {target: {kind: StatefulSet}, path: pod.yaml}
  - target: {kind: Service}
    patch: |
      - {op: add, path: /spec/ports, value: [{name: http, port: 8101}]}
