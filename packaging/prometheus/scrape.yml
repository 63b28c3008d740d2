# An example of /etc/prometheus/prometheus.yml for one cluster; with several, each has a job whose name begins with
# `paasmaker`. paasmaker-ca.pem is tls/ca.pem of the data directory of any node: it is the same on all, and not secret.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - /etc/prometheus/paasmaker-alerts.yml

scrape_configs:
  - job_name: paasmaker
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/paasmaker-ca.pem
      # In the certificate of every node.
      server_name: paasmaker
    # Without this, all applications are one sum. With a token of the role `viewer`, each has its own series.
    # authorization:
    #   credentials_file: /etc/prometheus/paasmaker-token
    static_configs:
      - targets:
          - 10.0.0.1:4250
          - 10.0.0.2:4250
          - 10.0.0.3:4250
