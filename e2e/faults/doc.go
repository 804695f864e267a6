// Package faults tests real members, each in its own network namespace, under SIGKILL, SIGSTOP,
// network partitions and full disks. The tests have the build tag foreign, and require Linux, root
// and iproute2. Package internal/testkit/history records and checks the clients' operations. For
// longer runs than in CI:
//
//	go test -tags foreign -count=1 -v ./e2e/faults -run TestMixedFaults -faults.time 10m -faults.seed 7 -timeout 30m
//	go test -tags foreign -count=1 -v ./e2e/faults -run TestWritesResumeAfterLeaderFailure -elections.trials 20 -elections.load 1m -elections.strict
package faults
