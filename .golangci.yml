version: "2"

run:
  timeout: 60m
  build-tags: [foreign, long]

linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - gochecknoinits
    - govet
    - ineffassign
    - makezero
    - misspell
    - nolintlint
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars
    - wastedassign
  # Omitted: errname, which conflicts with released names, and nilerr, which found only false positives.
  settings:
    staticcheck:
      # Without the style checks and the quick fixes.
      checks: ["all", "-ST*", "-QF*"]
    # internal/lint enforces the layers. These rules only report common mistakes earlier.
    depguard:
      rules:
        logging:
          list-mode: lax
          deny:
            - pkg: log$
              desc: log with log/slog
            - pkg: github.com/sirupsen/logrus
              desc: log with log/slog
        zkcompat:
          files: ["**/zkcompat/**"]
          list-mode: lax
          deny:
            - pkg: github.com/strata-coord/strata/tiers/strong
              desc: zkcompat uses only the interfaces of package tiers
            - pkg: github.com/strata-coord/strata/tiers/readonly
              desc: zkcompat uses only the interfaces of package tiers
            - pkg: github.com/strata-coord/strata/tiers/eventual
              desc: zkcompat uses only the interfaces of package tiers
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (net.Conn).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for a condition, or use testing/synctest
        - pattern: ^panic$
          msg: return an error
        - pattern: ^os\.Exit$
          msg: only main exits the process
    govet:
      enable-all: true
      disable:
        - fieldalignment
        - shadow
  exclusions:
    generated: strict
    rules:
      - path: ^(cmd|examples|bench|e2e)/
        linters: [forbidigo]
      # A blocked test can be stopped only with a panic.
      - path: ^internal/testkit/faketime/
        linters: [forbidigo]
      # An error from Close matters only after a write, where the caller joins it.
      - text: value of .*[cC]lose. is not checked
        linters: [errcheck]
      # A receive from a channel of errors that only waits.
      - text: ^Error return value is not checked$
        linters: [errcheck]
      # Tests check only the errors that they are about, and panic where they have no *testing.T.
      - path: _test\.go$
        linters: [bodyclose, errcheck, errorlint, forbidigo]
      - path: _test\.go$
        text: deepequalerrors
        linters: [govet]
      # Examples use package log, as applications do.
      - path: example\w*_test\.go$
        linters: [depguard]
      # Package roundtrip asserts the method that this embedded marker adds.
      - text: (field|type) nestable is unused
        linters: [unused]
      # msgpack reads the field's tag.
      - text: field _msgpack is unused
        linters: [unused]

formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes:
        - github.com/strata-coord/strata
