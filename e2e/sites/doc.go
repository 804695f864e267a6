// Package main simulates one of three distant sites: a member whose traffic to the others is
// delayed by 20 ms each way, with a workload of locks and writes. sites_test.go runs three such
// processes and reports latencies. For a longer run:
//
//	go test -tags long -count=1 -v ./e2e/sites -sites.time 5m
package main
