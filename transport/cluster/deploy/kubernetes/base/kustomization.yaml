# The parts that `quorate serve` shares with a program on `quorate-raft`. Apply an overlay, which
# adds the image, the ports and the addresses.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [services.yaml, statefulset.yaml]
