# A configuration of Prometheus for one Quorate cluster. `quorate-node init` and `join` write it to
# /etc/prometheus/quorate.yml when --services names prometheus, together with the files that it reads.
global:
  scrape_interval: 15s               # the alerts expect this interval

rule_files: [/usr/share/quorate/quorate.rules.yml]

scrape_configs:
  - job_name: quorate                # the alerts and the dashboard need both job names
    scheme: https
    tls_config: {ca_file: /etc/prometheus/quorate-ca.pem}
    file_sd_configs:
      - files: [/etc/prometheus/quorate-nodes.json]

  - job_name: quorate-services
    file_sd_configs:
      - files: [/etc/prometheus/quorate-services.json]
