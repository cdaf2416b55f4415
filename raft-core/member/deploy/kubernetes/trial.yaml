# Restores a backup into a cluster of its own, which reaches no member. The pod becomes ready only
# if the file is intact. Use the image that the members will run.
apiVersion: v1
kind: Pod
metadata: {name: bank-trial}
spec:
  restartPolicy: Never
  securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: member
      image: registry.example/bank:2
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      readinessProbe: {httpGet: {path: /readyz, port: 8000}, timeoutSeconds: 3, periodSeconds: 5}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backups, mountPath: /backups, readOnly: true}
      env:
        - {name: HTTP_LISTEN, value: "[::]:8000"}
        - {name: QUORATE_DATA, value: "/data"}
        - {name: QUORATE_LISTEN, value: "127.0.0.1:7000"}
        - {name: QUORATE_RESTORE, value: "/backups/monday"}
  volumes:
    - {name: data, emptyDir: {}}
    - {name: backups, persistentVolumeClaim: {claimName: bank-backups}}
