//go:build integration || long

package main

import (
	"bufio"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

// TestDriverExecutesCommands sends the commands that e2e/turns.py uses.
func TestDriverExecutesCommands(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{nil, {"curator"}} {
		in, commands := io.Pipe()
		responses, out := io.Pipe()
		done := make(chan error, 1)
		go func() {
			done <- run(in, out, args)
			_ = out.Close()
		}()
		lines := bufio.NewScanner(responses)
		expect := func(want string) {
			t.Helper()
			if !lines.Scan() || !strings.HasPrefix(lines.Text(), want) {
				t.Fatalf("driver printed %q, want prefix %q", lines.Text(), want)
			}
		}
		send := func(command, want string) {
			t.Helper()
			if _, err := io.WriteString(commands, command+"\n"); err != nil {
				t.Fatal(err)
			}
			expect(want)
		}
		expect("clients 127.0.0.1:")
		for _, kind := range []string{"mutex", "rlock", "wlock", "semaphore:3"} {
			send("take x "+kind, "held x")
			send("free x", "freed x")
		}
		send("work rlock 3 "+filepath.Join(t.TempDir(), "guard"), "worked 0")
		send("take x election:data", "held x")
		send("leader", "leader data")
		send("free x", "freed x")
		for _, action := range []string{"up", "down", "wait"} {
			send("barrier "+action, "barrier "+action)
		}
		send("enter x 1", "entered x")
		send("leave x", "left x")
		send("add c 3", "added 3")
		send("get c", "value 3")
		send("leader", "failed")
		send("free x", "failed")
		send("dance", "failed")
		if err := commands.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
