version: "2"

run:
  timeout: 20m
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
  # Not here: errname, as errors are named after what they say; nilerr, as it only found places that answer an error in another way.
  settings:
    staticcheck:
      # Without the matters of taste: comments, names, and how a condition or a selector is written.
      checks: ["all", "-ST*", "-QF*"]
    # The import directions themselves are held by a Go test; these are the habits that a linter sees sooner.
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
              desc: zkcompat speaks to package tiers only
            - pkg: github.com/strata-coord/strata/tiers/readonly
              desc: zkcompat speaks to package tiers only
            - pkg: github.com/strata-coord/strata/tiers/eventual
              desc: zkcompat speaks to package tiers only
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
          msg: only main ends the process
    govet:
      enable-all: true
      disable:
        - fieldalignment
        - shadow
  exclusions:
    generated: strict
    warn-unused: true
    rules:
      - path: ^(cmd|examples|bench|e2e)/
        linters: [forbidigo]
      # What is closed on the way out has nothing more to tell. Where it has, after a write, the caller joins the error.
      - text: value of .*[cC]lose. is not checked
        linters: [errcheck]
      # A receive from a channel of errors that only waits.
      - text: ^Error return value is not checked$
        linters: [errcheck]
      # Tests check what they are about, and give up by a panic where there is no *testing.T.
      - path: _test\.go$
        linters: [bodyclose, errcheck, errorlint, forbidigo]
      - path: _test\.go$
        text: deepequalerrors
        linters: [govet]
      # Examples are written as programs are.
      - path: example\w*_test\.go$
        linters: [depguard]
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
