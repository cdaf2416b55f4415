# Three members of a program called `bank`, with TLS. docs/operations.md has the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../../../transport/cluster/deploy/kubernetes/base]
images:
  - {name: quorate, newName: registry.example/bank, newTag: "1"}
labels:
  - {pairs: {app: bank}, includeSelectors: true}
patches:
  - {target: {kind: StatefulSet}, path: pod.yaml}
  - target: {kind: Service}
    patch: |
      - {op: add, path: /spec/ports, value: [{name: raft, port: 7000}, {name: http, port: 8000}]}
  - target: {name: quorate}
    patch: |
      - {op: replace, path: /metadata/name, value: bank}
  - target: {name: quorate-clients}
    patch: |
      - {op: replace, path: /metadata/name, value: bank-clients}
