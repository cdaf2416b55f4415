# The seed of all pods, and their names.
apiVersion: v1
kind: Service
metadata: {name: quorate, labels: {quorate/scrape: "true"}} # for a ServiceMonitor
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the pods must meet before any is ready
  selector: {app: quorate}
---
# For clients. It leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata: {name: quorate-clients}
spec:
  selector: {app: quorate}
