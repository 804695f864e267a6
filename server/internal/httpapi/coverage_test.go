package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/traffic/gate"
)

// What is decided of a door by which requests come. Whoever makes a new one decides of it, too.
const (
	limited   = "limits for clients hold it back"
	operates  = "operators and their tools get through when there is too much to do"
	heartbeat = "it keeps services right, as heartbeats do sessions"
)

// doors are the paths of the admin listener.
var doors = map[string]string{
	"GET /v1/tree": limited, "GET /v1/tree/find": limited, "GET /v1/tree/value": limited,
	"DELETE /v1/tree": limited, "GET /v1/locks": limited, "GET /v1/shards": limited,
	"/v1/config/":  limited,
	"/v1/services": limited, "/v1/services/": limited, "/v1/http_sd": limited,
	"/v1/openapi.yaml": limited,

	"PUT /v1/services/{service}/{id}/drain":    heartbeat,
	"DELETE /v1/services/{service}/{id}/drain": heartbeat,
	"PUT /v1/services/{service}/-/policy":      heartbeat,
	"DELETE /v1/services/{service}":            heartbeat,

	"GET /{$}": operates, "GET /page/{file}": operates, "GET /healthz": operates,
	"GET /readyz": operates, "GET /metrics": operates, "GET /v1/access": operates,
	"GET /v1/disk": operates, "GET /v1/status": operates, "GET /v1/debug": operates,
	"GET /debug/pprof/{$}": operates, "GET /debug/pprof/{name}": operates,
	"GET /v1/security": operates, "POST /v1/backup/stored": operates,
	"GET /v1/backup": operates, "GET /v1/outcome": operates, "POST /v1/outcome": operates,
	"GET /v1/verify":   operates,
	"POST /v1/restore": operates, "GET /v1/routes": operates, "POST /v1/routes": operates,
	"GET /v1/members": operates, "POST /v1/members/{name}": operates, "POST /v1/leave": operates,
	"POST /v1/finalize": operates,
	"POST /v1/upgrade":  operates, "GET /v1/traffic": operates, "GET /v1/traffic/": operates,
	"/v1/limits": operates, "/v1/limits/": operates, "GET /commands": operates,
	"GET /commands/{$}": operates, "/commands/{name}": operates,
}

// TestDoorsOverHTTP: somebody has decided of each path whether limits hold requests back there, and
// so they do.
func TestDoorsOverHTTP(t *testing.T) {
	var c Limits
	c.Init(NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
	c.held = nil // nobody waits: what is held back is refused at once
	h, err := admin.Handler(admin.Config{Public: c.Throttle,
		Status: func() admin.Status { return admin.Status{} }})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Gate.Set([]gate.Limit{{Client: "10.0.0.7", Rate: 0.001}}); err != nil {
		t.Fatal(err)
	}
	ask := func(method, path string) int {
		r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
		r.RemoteAddr = "10.0.0.7:4000"
		h.ServeHTTP(w, r)
		return w.Code
	}
	ask("GET", "/v1/tree") // there is room for one
	left, places := maps.Clone(doors), regexp.MustCompile(`\{\w+\}`)
	for _, p := range admin.Paths() {
		method, path, found := strings.Cut(p.Pattern, " ")
		if !found {
			method, path = http.MethodGet, p.Pattern
		}
		path = places.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "x")
		code := ask(method, path)
		if held := code == http.StatusTooManyRequests; held != (doors[p.Pattern] == limited) {
			t.Errorf("%s: %d, and of it is decided: %q", p.Pattern, code, doors[p.Pattern])
		}
		if doors[p.Pattern] == "" {
			t.Errorf("%s: say in doors whether limits are for it", p.Pattern)
		}
		delete(left, p.Pattern)
	}
	if len(left) > 0 {
		t.Errorf("they are gone: %v", left)
	}
}

// The reasons why requests of Go programs don't wait.
const (
	alive   = "a program that comes, shows that it lives, or goes must get through"
	arming  = "whoever has just got a lock arms one, while others wait for the lock"
	servers = "servers for ZooKeeper clients use it, which hold these back themselves"
	local   = "it looks into the program's memory"
)

// doorsForPrograms are the methods by which Go programs ask a member, with a call for each that is
// limited.
var doorsForPrograms = map[string]struct {
	decided string
	ask     func(context.Context, tiers.Tier) error
}{
	"Read": {limited, func(ctx context.Context, t tiers.Tier) error {
		_, err := t.Read(ctx, tiers.Query{Path: "/", Waits: true, Want: tiers.WantNothing,
			Fresh: true})
		return err
	}},
	"Submit": {limited, func(ctx context.Context, t tiers.Tier) error {
		_, err := t.Submit(ctx, tiers.Txn{Waits: true, Ops: []tiers.Op{{Kind: tiers.OpCheck,
			Path: "/", Version: tiers.AnyVersion}}}).Wait(ctx)
		return err
	}},
	"Follow": {decided: servers}, "AddWatch": {decided: arming}, "Unwatch": {decided: local},
	"HasWatch": {decided: local}, "Contract": {decided: local}, "Touch": {decided: alive},
	// Of sessions:
	"Open": {limited, func(_ context.Context, t tiers.Tier) error {
		_, err := t.(remote.Holder).Enter()
		return err
	}},
	"Attach": {decided: alive}, "Detach": {decided: alive},
	"Close": {decided: alive}, "SafeUntil": {decided: local},
}

// TestDoorsForPrograms is TestDoorsOverHTTP for Go programs.
func TestDoorsForPrograms(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	g := new(limits.Gate)
	if err := g.Set([]limits.Limit{{Client: "10.0.0.7", Rate: 0.001, Sessions: 1}}); err != nil {
		t.Fatal(err)
	}
	held := limits.Over(tree, g, netip.MustParseAddr("10.0.0.7"), "")
	for _, name := range []string{"Read", "Open"} { // there is room for one
		if err := doorsForPrograms[name].ask(t.Context(), held); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, methods := range []reflect.Type{reflect.TypeFor[tiers.Tier](),
		reflect.TypeFor[tiers.SafeSessions]()} {
		for i := range methods.NumMethod() {
			name := methods.Method(i).Name
			door, known := doorsForPrograms[name]
			if !known {
				t.Errorf("%v.%s: say in doorsForPrograms whether limits are for it", methods, name)
			}
			if door.decided != limited {
				continue
			}
			var no *tiers.LimitedError
			if err := door.ask(t.Context(), held); !errors.As(err, &no) {
				t.Errorf("%s is not held back: %v", name, err)
			}
		}
	}
}
