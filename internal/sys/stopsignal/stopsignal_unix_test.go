//go:build unix

package stopsignal

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

const modeVariable = "STOPSIGNAL_TEST_MODE"

// TestMain lets the test binary act as a process whose shutdown never finishes.
func TestMain(m *testing.M) {
	mode := os.Getenv(modeVariable)
	if mode == "" {
		os.Exit(m.Run())
	}
	ctx, stop := NotifyContext(context.Background(), syscall.SIGTERM)
	if mode == "stop before the signal" {
		stop()
	}
	fmt.Println("ready")
	<-ctx.Done()
	if mode == "stop after the signal" {
		stop()
	}
	io.Copy(io.Discard, os.Stdin)
}

// signalUntilExit sends SIGTERM to a process in the given mode at each interval, and returns the
// time from the first signal to the exit.
func signalUntilExit(t *testing.T, mode string, interval time.Duration) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), modeVariable+"="+mode)
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}

	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for first := time.Now(); ; {
		cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-time.After(interval):
		case err := <-exited:
			if cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
				t.Errorf("Wait() = %v, want termination by SIGTERM", err)
			}
			return time.Since(first)
		}
	}
}

func TestOnlyLaterSignalTerminatesProcess(t *testing.T) {
	for _, mode := range []string{"no stop", "stop after the signal"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			if got := signalUntilExit(t, mode, 10*time.Millisecond); got < RepeatWindow {
				t.Errorf("the process ended after %v, want at least %v", got, RepeatWindow)
			}
		})
	}
}

func TestStopWithoutSignalRestoresDefaultImmediately(t *testing.T) {
	signalUntilExit(t, "stop before the signal", time.Hour)
}
