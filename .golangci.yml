# golangci-lint v2. Run by `make lint`.
version: "2"

run:
  timeout: 10m
  tests: true

linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - durationcheck
    - errcheck
    - errorlint
    - forbidigo
    - gochecknoinits
    - godoclint
    - govet
    - ineffassign
    - misspell
    - modernize
    - nakedret
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - thelper
    - unconvert
    - unparam
    - unused
    - usetesting

  settings:
    depguard:
      rules:
        # geo <- transport <- fsm <- packetpath <- snapshot <- cmd: a package imports only the packages to its left.
        geo:
          files: ["**/geo/**", "!$test"]
          deny:
            - {pkg: github.com/rootd/rootd/transport, desc: "geo does not import transport"}
            - {pkg: github.com/rootd/rootd/fsm, desc: "geo does not import fsm"}
            - {pkg: github.com/rootd/rootd/packetpath, desc: "geo does not import packetpath"}
            - {pkg: github.com/rootd/rootd/snapshot, desc: "geo does not import snapshot"}
            - {pkg: github.com/rootd/rootd/cmd, desc: "geo does not import cmd"}
        transport:
          files: ["**/transport/**", "!$test"]
          deny:
            - {pkg: github.com/rootd/rootd/fsm, desc: "transport does not import fsm"}
            - {pkg: github.com/rootd/rootd/packetpath, desc: "transport does not import packetpath"}
            - {pkg: github.com/rootd/rootd/snapshot, desc: "transport does not import snapshot"}
            - {pkg: github.com/rootd/rootd/cmd, desc: "transport does not import cmd"}
        fsm:
          files: ["**/fsm/**", "!$test"]
          deny:
            - {pkg: github.com/rootd/rootd/packetpath, desc: "fsm does not import packetpath"}
            - {pkg: github.com/rootd/rootd/snapshot, desc: "fsm does not import snapshot"}
            - {pkg: github.com/rootd/rootd/cmd, desc: "fsm does not import cmd"}
        packetpath:
          files: ["**/packetpath/**", "!$test"]
          deny:
            - {pkg: github.com/rootd/rootd/snapshot, desc: "packetpath does not import snapshot"}
            - {pkg: github.com/rootd/rootd/cmd, desc: "packetpath does not import cmd"}
        snapshot:
          files: ["**/snapshot/**", "!$test"]
          deny:
            - {pkg: github.com/rootd/rootd/cmd, desc: "snapshot does not import cmd"}
        logging:
          files: ["!**/fsm/replica/hclog.go"] # Raft's logging adapter
          deny:
            - pkg: log$
              desc: take a *slog.Logger as a constructor argument
            - pkg: github.com/stretchr/testify
              desc: use testing and go-cmp
            - pkg: io/ioutil
              desc: use io and os
        testing:
          files: ["!$test", "!**/cmd/internal/lab/rig/*.go", "!**/cmd/internal/lab/world/*.go", "!**/roottest/*.go"]
          deny:
            - pkg: testing$
              desc: declare the interface that is needed
            - {pkg: github.com/rootd/rootd/scripts/testenv, desc: "only for tests"}
            - {pkg: github.com/rootd/rootd/cmd/internal/lab/rig, desc: "only for tests"}
            - {pkg: github.com/rootd/rootd/cmd/internal/records/recordstest, desc: "only for tests"}
            - {pkg: github.com/rootd/rootd/packetpath/internal/logtest, desc: "only for tests"}
            - {pkg: github.com/rootd/rootd/transport/mux/muxtest, desc: "only for tests"}
            - {pkg: github.com/rootd/rootd/transport/udp/udptest, desc: "only for tests"}
        raft: # only the state machine, replication and snapshot code may import Raft
          files: ["!**/fsm/**", "!**/snapshot/**", "!**/cmd/internal/daemon/**", "!**/packetpath/**_test.go", "!**/cmd/**/*_test.go", "!**/recordstest/*.go", "!**/logtest/*.go", "!**/roottest/*.go"]
          deny:
            - pkg: github.com/hashicorp/raft
              desc: only fsm, snapshot (and cmd/internal/daemon, which wires them)
        metrics:
          files: ["!**/cmd/internal/daemon/**"]
          deny:
            - pkg: github.com/prometheus
              desc: packages keep plain counters, only cmd/internal/daemon/metrics.go knows Prometheus
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.PacketConn).Close
        - (*net.UDPConn).Close
        - (net.Listener).Close
        - (io.ReadCloser).Close
        - github.com/rootd/rootd/transport/safefs.Remove # as the preset does for package os
        - github.com/rootd/rootd/transport/safefs.RemoveAll
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*text/tabwriter.Writer).Flush
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print.*$
          msg: write to an io.Writer that the caller gave
        - pattern: ^log\..*$
          pkg: ^log$
          msg: take a *slog.Logger as a constructor argument
        - pattern: ^context\.(Background|TODO)$
          msg: take the context from the caller
        - pattern: ^os\.Exit$
          msg: return an error
        - pattern: ^time\.Sleep$
          msg: wait for a state with a deadline, a timer or a context; in tests use synctest
    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are ordered for readability; hot structures are laid out by hand, with a comment
        - shadow # `if err := …` inside a function that has an err is fine
    nakedret:
      max-func-lines: 5
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: true # a directive may name a linter that this file already excludes
    revive:
      rules:
        - name: package-comments
        - name: exported
          arguments: [disableChecksOnMethods] # methods that implement an interface need no comment
    sloglint:
      kv-only: true
      no-global: all
      static-msg: true
      key-naming-case: snake
    staticcheck:
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-QF1001", "-QF1008", "-QF1010"]
    thelper: # the body of a subtest is not a helper, and a fuzz target may name its testing.TB t
      test: {first: true, name: false, begin: false}
      benchmark: {first: true, name: false, begin: false}
      fuzz: {first: true, name: false, begin: false}
      tb: {first: true, name: false, begin: false}
    unparam:
      check-exported: false

  exclusions:
    warn-unused: false
    presets:
      - common-false-positives
      - std-error-handling
    rules:
      - path: ^fsm/replica/hclog\.go # Raft's logging adapter: the interface uses log.Logger, and the messages come from Raft
        linters: [forbidigo, sloglint]
      - linters: [unparam] # in a table of settings or metrics, a column may have the same value in every row
        text: always receives
      - linters: [revive] # a list of constants is easier to read with short trailing comments
        text: exported const
      - path: /(deprecated|aliases)\.go$ # an alias is documented at its target
        linters: [revive]
        text: comment on exported type
      - path: ^cmd/internal/lab/compat/ # tests the deprecated names
        linters: [staticcheck]
        text: SA1019
      - path: ^transport/vl1/ # the protocol needs the low-level Salsa20 functions
        linters: [staticcheck]
        text: golang.org/x/crypto/salsa20/salsa is deprecated
      - linters: [staticcheck] # recovery keys are classic ones, and age does not seal a backup to both kinds
        text: filippo.io/age.(GenerateX25519Identity|ParseRecipients) is deprecated
      - path: _test\.go
        linters: [unparam, errcheck, bodyclose]
      - path: ^cmd/internal/lab/world/ # it runs only in tests, and in virtual time
        linters: [forbidigo, gochecknoinits]
      - path: ^(cmd|scripts)/
        linters: [forbidigo]
        text: context.Background|os.Exit
      - path: _test\.go
        linters: [forbidigo, gochecknoinits] # cmd/internal/lab/layout finds sleeps outside virtual time; a child process of a test may print
      - path: _test\.go
        linters: [godoclint, revive]
        text: comment|exported|godoc

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
