# Scrapes the pods of the Kubernetes manifests in the namespace `default`. Give Prometheus the CA and
# the metrics token as files. For a program on `quorate-raft`, change the names, and drop the three
# settings for HTTPS and the token.
rule_files: [alerts.yml]
scrape_configs:
  - job_name: quorate
    scrape_interval: 15s
    scheme: https
    # The certificate does not name the addresses of the pods.
    tls_config: {ca_file: /etc/quorate/ca.crt, server_name: quorate.default.svc}
    # A file of its own, with one token. Prometheus would send both lines of the nodes' file during
    # a rotation.
    authorization: {credentials_file: /etc/quorate/metrics.token}
    kubernetes_sd_configs: [{role: pod, namespaces: {names: [default]}}]
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app, __meta_kubernetes_pod_container_port_name]
        regex: quorate;http
        action: keep
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
