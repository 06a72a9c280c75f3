rule_files: [quorate.rules.yml]

scrape_configs:
  - job_name: quorate
    scrape_interval: 15s
    static_configs:
      - targets: ["node1:7301", "node2:7301", "node3:7301"]
        labels: {cluster: main}

  - job_name: quorate-services
    scrape_interval: 15s
    static_configs:
      - targets: ["gateway:7380"]
        labels: {cluster: main, component: gateway}
