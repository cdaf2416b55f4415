# What the service adds to the pods of the base. A variable can only use those before it, so all
# are appended.
- op: add
  path: /spec/template/spec/containers/0/args
  value: [serve]
- op: add
  path: /spec/template/spec/containers/0/ports
  value: [{name: raft, containerPort: 7101}, {name: http, containerPort: 8101}]
- op: add
  path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme
  value: HTTPS
- op: add
  path: /spec/template/spec/containers/0/livenessProbe
  value: {httpGet: {path: /healthz, port: http, scheme: HTTPS}, timeoutSeconds: 5, failureThreshold: 6}
- op: add
  path: /spec/template/spec/volumes/-
  value: {name: tokens, secret: {secretName: quorate-tokens, defaultMode: 288}} # 0440
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: {name: tokens, mountPath: /tokens, readOnly: true}
# For a backup on its way in or out. The rest of the image is read-only.
- op: add
  path: /spec/template/spec/volumes/-
  value: {name: tmp, emptyDir: {}}
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: {name: tmp, mountPath: /tmp}

- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_CLUSTER, value: "quorate.internal"}}
# [::] accepts IPv6 and IPv4.
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_LISTEN, value: "[::]:7101"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_HTTP, value: "[::]:8101"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_ADVERTISE, value: "$(POD).quorate.$(NAMESPACE).svc:7101"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_JOIN, value: "quorate.$(NAMESPACE).svc:8101"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_HTTP_CERT, value: "/tls/tls.crt"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_HTTP_KEY, value: "/tls/tls.key"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_HTTP_CA, value: "/ca/ca.crt"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_DATA_TOKEN_FILE, value: "/tokens/data"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_ADMIN_TOKEN_FILE, value: "/tokens/admin"}}
# The secret has this path only if it has a token for metrics. So the pods also start without one.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: QUORATE_METRICS_TOKEN_FILE, valueFrom: {secretKeyRef: {name: quorate-tokens, key: metrics-file, optional: true}}}
# These limits fit the memory and the volume of the base.
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_MAX_DATA, value: "128"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_MAX_IDEMPOTENCY_KEYS, value: "250000"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_MAX_UPLOADS, value: "32"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_MAX_CONNECTIONS, value: "1536"}}
# For the commands of `kubectl exec`.
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_SERVER, value: "https://$(POD).quorate.$(NAMESPACE).svc:8101"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_CA_FILE, value: "/ca/ca.crt"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_TOKEN_FILE, value: "/tokens/admin"}}
