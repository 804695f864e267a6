package yield

import (
	"runtime"
	"sync/atomic"
	"testing"
)

func TestOnlyDedicatedProcessYieldsWithSeveralProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	if enabled() {
		t.Error("enabled() = true in an application with two processors, want false")
	}

	SetDedicated()
	defer dedicated.Store(false)
	if !enabled() {
		t.Error("enabled() = false in a dedicated process, want true")
	}
}

func TestInBurstRunsOtherGoroutinesOnSingleProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var ran atomic.Bool
	go ran.Store(true)
	for range 100 { // the scheduler sometimes resumes the caller first
		InBurst()
	}
	if !ran.Load() {
		t.Error("a runnable goroutine has not run after InBurst")
	}
}
