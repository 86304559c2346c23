version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule: {interval: weekly}
    groups:
      modules: {patterns: ["*"]}
    ignore:
      - dependency-name: gvisor.dev/gvisor # only its branch "go" builds with the Go tool: go get gvisor.dev/gvisor@go
      - dependency-name: github.com/hashicorp/raft # v1.8.0 is not approved
        versions: [">= 1.8.0"]
      - dependency-name: github.com/hashicorp/raft-boltdb/v2 # v2.4.2 needs raft v1.8.0
        versions: [">= 2.4.0"]
      - dependency-name: github.com/hashicorp/go-metrics # Raft v1.7.3 needs the package compat
        versions: [">= 0.7.0"]
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
