version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule: {interval: weekly}
    groups:
      modules: {patterns: ["*"]}
    ignore:
      - dependency-name: gvisor.dev/gvisor # only its branch "go" builds with the Go tool: go get gvisor.dev/gvisor@go
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
