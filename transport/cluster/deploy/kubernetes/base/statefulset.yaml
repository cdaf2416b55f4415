apiVersion: apps/v1
kind: StatefulSet
metadata: {name: quorate}
spec:
  serviceName: quorate
  replicas: 3
  # A rollout pauses, so that Prometheus sees all voters in between. With Parallel, Kubernetes
  # before 1.34 ignores this, and waits only until the pod is ready.
  minReadySeconds: 60
  podManagementPolicy: Parallel # no pod is ready before `quorate init`
  selector: {matchLabels: {app: quorate}}
  template:
    metadata: {labels: {app: quorate}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # gives the volume to this group at each mount, also its private files
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: quorate}}}
      containers:
        - name: member
          image: quorate
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          resources:
            # No limit for the processor: a throttled leader misses its heartbeats.
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          readinessProbe: {httpGet: {path: /readyz, port: http}, timeoutSeconds: 3, periodSeconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            # With a subPath, renewed files would not arrive.
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: ca, mountPath: /ca, readOnly: true}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: QUORATE_ID, value: "$(POD)"}
            - {name: QUORATE_DATA, value: "/data"}
            - {name: QUORATE_INIT, value: "manual"}
            - {name: QUORATE_REPLACES_ITSELF, value: "true"}
            - {name: QUORATE_TLS_CERT, value: "/tls/tls.crt"}
            - {name: QUORATE_TLS_KEY, value: "/tls/tls.key"}
            - {name: QUORATE_TLS_CA, value: "/ca/ca.crt"}
      volumes:
        - {name: tls, secret: {secretName: quorate-tls, defaultMode: 288}} # 0440
        # Apart from the certificate, so that it can list the old and the new CA during a rotation.
        - {name: ca, configMap: {name: quorate-ca}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: quorate}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: quorate}}
