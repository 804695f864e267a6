# Each target calls a script that also works without make. See CONTRIBUTING.md.
.PHONY: build test lint check ci explore dist

build: # the strata binary
	go build ./cmd/strata

test: # the default tests
	go test ./...

lint: # format, vet and golangci-lint
	.ci/lint

check: # lint and test, before a commit
	.ci/check

ci: # the gate, or the stages in STAGES, which may be "all"
	.ci/run $(STAGES)

explore: # fault tests on new seeds, and fuzzing
	.ci/explore

dist: # binaries, packages and checksums
	packaging/release
