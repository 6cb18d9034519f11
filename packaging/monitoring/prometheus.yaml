rule_files: [rules.yaml]
scrape_configs:
  - job_name: lockd
    scrape_interval: 15s
    static_configs:
      - targets: ["127.0.0.1:7403"] # the HTTP port of every node
