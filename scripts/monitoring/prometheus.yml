# What Prometheus needs to watch a root. Name some members of each cluster: they list all others.
rule_files: [alerts.yml]
scrape_configs:
  - job_name: rootd
    scrape_interval: 15s
    http_sd_configs:
      - url: http://203.0.113.1:9994/targets
      - url: http://203.0.113.2:9994/targets
