package main

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/lock"
)

func TestRecipesWorkUnderReadOnlyRoot(t *testing.T) {
	addr := startMember(t, "one", t.TempDir()).addrs["members"]
	t.Setenv("STRATA_MEMBERS", addr)
	expectCommand(t, "set /app 1", 0, "")
	expectCommand(t, "acl set / world:anyone:r", 0, "")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, err := agent.Open(ctx, agent.Config{Members: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := lock.NewBarrier(client, "/app/barrier").Create(ctx); err != nil {
		t.Error(err)
	}
	if _, err := lock.NewCounter(client, "/app/counter").Add(ctx, 1); err != nil {
		t.Error(err)
	}
	if held, err := lock.NewSemaphore(client, "/app/semaphore", 2).Acquire(ctx, 1); err != nil {
		t.Error(err)
	} else {
		held.Release(ctx)
	}
}

func TestCommandsWorkUnderReadOnlyRoot(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Chdir(t.TempDir())
	write(t, "release.yaml", "name: one\nvalues: {/config/plain: 2}\n")
	for _, args := range []string{
		"set /config/plain 1", "acl set / world:anyone:r", "config set /config/new 1",
		"config release apply release.yaml", "acl set /zookeeper world:anyone:r",
		"limit --tag noisy --rate 5 --admin " + m.addrs["admin"],
	} {
		expectCommand(t, args, 0, "")
	}
	expectCommand(t, "config set /missing/value 1", 1, "permission denied")
}
