# What the program adds to the pods of the base. A variable can only use those before it, so all
# are appended.
- op: replace
  path: /spec/serviceName
  value: bank
- op: add
  path: /spec/template/spec/containers/0/ports
  value: [{name: raft, containerPort: 7000}, {name: http, containerPort: 8000}]
- op: replace
  path: /spec/template/spec/volumes/0/secret/secretName
  value: bank-tls
- op: replace
  path: /spec/template/spec/volumes/1/configMap/name
  value: bank-ca
- op: add
  path: /spec/template/spec/volumes/-
  # User 65532 must be able to write there. By default, fsGroup skips a ReadWriteMany volume.
  value: {name: backups, persistentVolumeClaim: {claimName: bank-backups}}
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: {name: backups, mountPath: /backups}

# [::] accepts IPv6 and IPv4. On a kernel without IPv6, a program that lacks the fallback in
# docs/operations.md needs 0.0.0.0.
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: HTTP_LISTEN, value: "[::]:8000"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_LISTEN, value: "[::]:7000"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_ADVERTISE, value: "$(POD).bank.$(NAMESPACE).svc:7000"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_JOIN, value: "bank.$(NAMESPACE).svc:7000"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_TLS_DOMAIN, value: "bank.internal"}}
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_VERIFY_EVERY, value: "1h"}}
# The App::VERSION of the image.
- {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUORATE_HOLD_VERSION, value: "1"}}
