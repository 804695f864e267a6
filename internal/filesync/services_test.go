package filesync_test

import (
	"context"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/tiers"
)

const apiDir = "/services/api"

func (l *fixture) submit(session tiers.SessionID, op tiers.Op) {
	l.t.Helper()
	txn := tiers.Txn{Session: session, Ops: []tiers.Op{op}}
	if _, err := tiers.Do(l.t.Context(), l.Tier, txn); err != nil {
		l.t.Fatal(err)
	}
}

// register registers an instance in a new session.
func (l *fixture) register(session tiers.SessionID, addr string) {
	l.t.Helper()
	l.put(apiDir, "")
	l.submit(session, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Hour})
	l.submit(session, tiers.Op{Kind: tiers.OpCreate, Path: apiDir + "/" + addr,
		Mode: tiers.Ephemeral, ACL: tiers.OpenACL})
}

func (l *fixture) expire(session tiers.SessionID) {
	l.t.Helper()
	l.submit(session, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
}

// upstreams returns a target that lists all instances, and then only the registered ones.
func (l *fixture) upstreams() []filesync.Target {
	l.t.Helper()
	source := filepath.Join(l.t.TempDir(), "x.tmpl")
	const text = `[{{ range services "/services/api" }}{{ .Addr }};{{ end }}] ` +
		`[{{ range services "/services/api" }}{{ if not .Retained }}{{ .Addr }};{{ end }}{{ end }}]`
	if err := os.WriteFile(source, []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
	return []filesync.Target{{Template: source, File: l.file("x")}}
}

func (l *fixture) expectUpstreams(want string) {
	l.t.Helper()
	if err := l.sync(filesync.Config{Targets: l.upstreams()}); err != nil {
		l.t.Fatal(err)
	}
	l.expectFiles("x=" + want)
}

func TestTemplatesUseExpiredInstancesAsLastResort(t *testing.T) {
	l := newFixture(t)
	l.register(1, "a:1")
	l.register(2, "b:1")
	l.expire(1)
	l.expectUpstreams("[b:1;] [b:1;]")
	l.expire(2)
	l.expectUpstreams("[a:1;b:1;] []")
	l.register(3, "c:1")
	l.expectUpstreams("[c:1;] [c:1;]")
	l.submit(3, tiers.Op{Kind: tiers.OpCloseSession})
	l.expectUpstreams("[] []")
}

func TestTemplatesGetNoExpiredInstancesOfFailClosedService(t *testing.T) {
	l := newFixture(t)
	l.register(1, "a:1")
	l.put(tiers.OwnPath+"/services/"+url.PathEscape(apiDir), `{"fail_closed":true}`)
	l.expire(1)
	l.expectUpstreams("[] []")
}

// offlineCache reads as an offline agent does, whose cache does not hold the lost instances.
type offlineCache struct{ tiers.Tier }

func (c offlineCache) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantLosses {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return c.Tier.Read(ctx, q)
}

func TestFileKeepsLastResortWhileMembersAreUnreachable(t *testing.T) {
	l := newFixture(t)
	l.register(1, "a:1")
	offline, err := filesync.New(filesync.Config{Tree: tree{offlineCache{l.Tier}},
		Targets: l.upstreams()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := offline.Sync(t.Context()); err != nil {
		t.Fatalf("Sync() with a ready instance = %v, want nil", err)
	}
	l.expire(1)
	l.expectUpstreams("[a:1;] []")
	_, err = offline.Sync(t.Context())
	l.expectError(err, "read the lost instances")
	l.expectFiles("x=[a:1;] []")
}
