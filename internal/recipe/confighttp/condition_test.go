package confighttp_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const valuePath = "/config/x"

// fixture is a Handler over an in-memory tree.
type fixture struct {
	t       *testing.T
	tree    *memtier.Tier
	handler *confighttp.Handler
}

func newFixture(t *testing.T) *fixture { return newFixtureWith(t, memtier.Options{Histories: 10}) }

// readonlyContract returns the contract of a route like /config.
func readonlyContract() tiers.Contract {
	c := memtier.Full
	c.Tier, c.Linearizable = "readonly", false
	return c
}

func newFixtureWith(t *testing.T, options memtier.Options) *fixture {
	tree := memtier.New(options)
	t.Cleanup(tree.Close)
	return &fixture{t, tree, confighttp.New(confighttp.Config{Node: node{tree}})}
}

// send makes a request for valuePath, unless the target has a path. The target has the form
// "ROUTE?QUERY".
func (f *fixture) send(method, target, header string) *httptest.ResponseRecorder {
	if !strings.Contains(target, "path=") {
		target += "&path=" + valuePath
	}
	body := ""
	if method == http.MethodPut && strings.HasPrefix(target, "value?") {
		body = "data"
	}
	r := httptest.NewRequestWithContext(f.t.Context(), method, "/v1/config/"+target,
		strings.NewReader(body))
	if name, value, found := strings.Cut(header, ":"); found {
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	if err := checkInput(r); err != nil {
		httpjson.Error(w, err)
	} else {
		f.handler.ServeHTTP(w, r)
	}
	return w
}

// checkInput refuses the input that the admin API keeps from the handler.
func checkInput(r *http.Request) error {
	for _, e := range admin.Endpoints() {
		if e.Method == r.Method && e.Path == r.URL.Path {
			return e.Input.Check(r)
		}
	}
	return nil
}

// change applies the steps "put" and "delete" to valuePath.
func (f *fixture) change(steps string) {
	for step := range strings.FieldsSeq(steps) {
		if step == "put" {
			f.send(http.MethodPut, "value?", "")
			continue
		}
		tiers.Do(f.t.Context(), f.tree, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpDelete, Path: valuePath, Version: tiers.AnyVersion},
		}})
	}
}

func TestConditionalHeadersGuardWrites(t *testing.T) {
	for _, c := range []struct {
		history, target, header string
		want                    int
	}{
		{"put put", "value?", `If-Match: "1"`, 200},
		{"put put", "value?", `If-Match: "0"`, 412},
		{"put put", "value?", `If-Match: "x", "1"`, 200},
		{"put put", "value?", `If-Match: W/"1"`, 412},
		{"put put", "value?", `If-Match: 1"`, 400},
		{"put put", "value?", `If-Match: "1`, 400},
		{"put put", "value?", `If-Match:`, 400},
		{"put put", "value?", `If-Match: *`, 200},
		{"", "value?", `If-Match: *`, 412},
		{"", "value?", `If-Match: "-1"`, 412},
		{"put delete", "value?", `If-Match: *`, 412},
		{"put delete", "value?", `If-Match: "1"`, 412},
		{"put delete put", "value?", `If-Match: "0"`, 412},
		{"put delete put", "value?", `If-Match: "2"`, 200},
		{"put put", "value?seen=1", `If-Match: "1"`, 200},
		{"put put", "value?seen=1", `If-Match: "0"`, 412},
		{"put put", "value?seen=-1", `If-Match: "1"`, 409},
		{"put put", "rollback?version=0", `If-Match: "0"`, 412},
		{"put put", "rollback?version=0", `If-Match: "1"`, 200},
		{"put", "value?", `If-Match: "-2"`, 412},
		{"", "value?", `If-Match: "-2"`, 412},
		{"put", "value?", `If-Match: ""`, 400},
		{"put", "value?", `If-None-Match: ""`, 400},
		{"put", "value?", `If-None-Match:`, 400},
		{"put put", "rollback?version=0", `If-Match:`, 400},
		{"put put", "rollback?version=", "", 400},
		{"put", "value?seen=-2", "", 400},
		{"put", "value?version=-2", "", 400},
		{"put put", "rollback?version=0&seen=-2", "", 400},
		{"put put", "rollback?version=0", `If-Match: "-2"`, 412},
		{"", "value?seen=", "", 200},
		{"put delete", "value?seen=", "", 200},
		{"put", "value?seen=", "", 409},
		{"put put", "value?seen=0;x=1", "", 400},
		{"put", "value?seen", "", 409},
		{"put put", "rollback?version=0&seen=", "", 409},
		{"put", "value?version=0", "", 400},
		{"put", "value?version=&version=0", "", 400},
		{"put", "value?cas=0", "", 400},
		{"put", "value?ttl=30s", "", 409},
		{"", "value?ttl=30s", "", 200},
		{"put delete", "value?ttl=1d", "", 200},
		{"", "value?ttl=", "", 400},
		{"", "value?ttl=0", "", 400},
		{"", "value?ttl=-1s", "", 400},
		{"", "value?ttl=30", "", 400},
		{"", "value?ttl=13000d", "", 400},
		{"", "value?ttl=30s&seen=", "", 400},
		{"", "value?ttl=30s&changed_zxid=1", "", 400},
		{"", "value?ttl=30s&message=m", "", 400},
		{"", "value?ttl=30s", `If-None-Match: *`, 400},
		{"", "value?ttl=30s&path=config", "", 400},
		{"put", "value?dry=true", "", 400},
		{"put", "value?dry=True", "", 400},
		{"put", "value?dry=false", "", 400},
		{"put", "value?version=", "", 400},
		{"put put", "rollback?version=0&cas=0", "", 400},
		{"", "value?", `If-None-Match: *`, 200},
		{"put delete", "value?seen=-1", `If-None-Match: *`, 200},
		{"put delete", "value?seen=0", `If-None-Match: *`, 409},
		{"put", "value?", `If-None-Match: *`, 412},
		{"put", "value?", `If-None-Match: "0"`, 412},
		{"put", "value?", `If-None-Match: W/"0"`, 412},
	} {
		t.Run(c.history+"/"+c.target+c.header, func(t *testing.T) {
			f := newFixture(t)
			f.change(c.history)
			before := f.tree.Zxid()
			if w := f.send(http.MethodPut, c.target, c.header); w.Code != c.want {
				t.Errorf("PUT = %d %s, want %d", w.Code, w.Body, c.want)
			}
			if written := f.tree.Zxid() != before; written != (c.want == http.StatusOK) {
				t.Errorf("written = %v, want a write only with status 200", written)
			}
		})
	}
}

func TestIfMatchIsAtomicWithConcurrentWrites(t *testing.T) {
	const writers = 8
	for header, want := range map[string]int32{`If-Match: "0"`: 1, `If-Match: *`: writers} {
		f := newFixture(t)
		f.change("put")
		var all sync.WaitGroup
		var succeeded atomic.Int32
		for range writers {
			all.Go(func() {
				if f.send(http.MethodPut, "value?", header).Code == http.StatusOK {
					succeeded.Add(1)
				}
			})
		}
		all.Wait()
		if got := succeeded.Load(); got != want {
			t.Errorf("%s: %d writes succeeded, want %d", header, got, want)
		}
	}
}

func TestChangedZxidDetectsRecreatedValue(t *testing.T) {
	for _, c := range []struct {
		name, since, query string
		want               int
	}{
		{"unchanged", "", "", 200},
		{"unchanged with its version", "", "&seen=0", 200},
		{"unchanged with another version", "", "&seen=7", 409},
		{"changed", "put", "", 409},
		{"deleted", "delete", "", 409},
		{"recreated", "delete put", "&seen=0", 409},
	} {
		for _, histories := range []int{0, 10} {
			t.Run(fmt.Sprintf("%s, %d versions", c.name, histories), func(t *testing.T) {
				tree := memtier.New(memtier.Options{Histories: histories})
				defer tree.Close()
				f := &fixture{t, tree, confighttp.New(confighttp.Config{Node: node{tree}})}
				zxid := func() tiers.Zxid {
					v, _ := tree.Read(t.Context(), tiers.Query{Path: valuePath, Want: tiers.WantStat})
					return v.Stat.Mzxid
				}
				f.change("put")
				target := fmt.Sprintf("value?changed_zxid=%#x%s", int64(zxid()), c.query)
				f.change(c.since)

				before := zxid()
				if w := f.send(http.MethodPut, target, ""); w.Code != c.want {
					t.Errorf("PUT %s = %d %s, want %d", target, w.Code, w.Body, c.want)
				}
				if written := zxid() != before; written != (c.want == 200) {
					t.Errorf("PUT %s wrote the value: %v, want %v", target, written, !written)
				}
			})
		}
	}
}

func TestInvalidChangedZxidIsRefused(t *testing.T) {
	f := newFixture(t)
	for _, target := range []string{"value?changed_zxid=", "value?changed_zxid=new"} {
		if w := f.send(http.MethodPut, target, ""); w.Code != http.StatusBadRequest {
			t.Errorf("PUT %s = %d, want 400", target, w.Code)
		}
	}
}

// statHook is a tier that calls a function after each read of a Stat.
type statHook struct {
	tiers.Tier
	after func()
}

func (h statHook) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantStat {
		defer h.after()
	}
	return h.Tier.Read(ctx, q)
}

func TestChangedZxidDetectsRecreationDuringRequest(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	other := &fixture{t, tree, confighttp.New(confighttp.Config{Node: node{tree}})}
	other.change("put")
	v, err := tree.Read(t.Context(), tiers.Query{Path: valuePath, Want: tiers.WantStat})
	if err != nil {
		t.Fatal(err)
	}

	racing := statHook{tree, sync.OnceFunc(func() { other.change("delete put") })}
	f := &fixture{t, tree, confighttp.New(confighttp.Config{Node: node{racing}})}
	w := f.send(http.MethodPut, fmt.Sprintf("value?seen=0&changed_zxid=%d", int64(v.Stat.Mzxid)), "")
	if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "recreated") {
		t.Errorf("PUT = %d %s, want a conflict with the recreated value", w.Code, w.Body)
	}
}

// readETag returns the ETag of valuePath.
func (f *fixture) readETag() string { return f.send(http.MethodGet, "value?", "").Header().Get("ETag") }

func TestETagMatchesOnlyTheValueThatWasRead(t *testing.T) {
	for _, c := range []struct {
		name, since, target, header string // ETAG stands for the tag
		want                        int
	}{
		{"unchanged", "", "value?", "If-Match: ETAG", 200},
		{"in a list", "", "value?", `If-Match: "7", ETAG`, 200},
		{"weak", "", "value?", "If-Match: W/ETAG", 412},
		{"with another version", "", "value?seen=7", "If-Match: ETAG", 409},
		{"changed", "put", "value?", "If-Match: ETAG", 412},
		{"deleted", "delete", "value?", "If-Match: ETAG", 412},
		{"recreated", "delete put put", "value?", "If-Match: ETAG", 412},
		{"excluded", "", "value?", "If-None-Match: ETAG", 412},
		{"weakly excluded", "", "value?", "If-None-Match: W/ETAG", 412},
		{"excluded and recreated", "delete put put", "value?", "If-None-Match: ETAG", 200},
		{"rollback", "", "rollback?version=0", "If-Match: ETAG", 200},
		{"rollback after a change", "put", "rollback?version=0", "If-Match: ETAG", 412},
		{"rollback after a deletion", "delete", "rollback?version=0", "If-Match: ETAG", 412},
	} {
		for _, histories := range []int{0, 10} {
			if histories == 0 && strings.HasPrefix(c.target, "rollback") {
				continue
			}
			t.Run(fmt.Sprintf("%s, %d versions", c.name, histories), func(t *testing.T) {
				f := newFixtureWith(t, memtier.Options{Histories: histories})
				f.change("put put")
				header := strings.ReplaceAll(c.header, "ETAG", f.readETag())
				f.change(c.since)

				before := f.tree.Zxid()
				if w := f.send(http.MethodPut, c.target, header); w.Code != c.want {
					t.Errorf("PUT with %s = %d %s, want %d", header, w.Code, w.Body, c.want)
				}
				if written := f.tree.Zxid() != before; written != (c.want == http.StatusOK) {
					t.Errorf("written = %v, want a write only with status 200", written)
				}
			})
		}
	}
}

func TestETagDetectsRecreationDuringRequest(t *testing.T) {
	other := newFixtureWith(t, memtier.Options{})
	other.change("put")
	header := "If-Match: " + other.readETag()
	racing := statHook{other.tree, sync.OnceFunc(func() { other.change("delete put") })}
	f := &fixture{t, other.tree, confighttp.New(confighttp.Config{Node: node{racing}})}
	if w := f.send(http.MethodPut, "value?", header); w.Code != http.StatusPreconditionFailed {
		t.Errorf("PUT = %d %s, want 412", w.Code, w.Body)
	}
}

// writeHook is a tier that calls a function after each write.
type writeHook struct {
	tiers.Tier
	after func()
}

func (h writeHook) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	defer h.after()
	return h.Tier.Submit(ctx, txn)
}

func TestWriteReturnsItsOwnETag(t *testing.T) {
	other := newFixture(t)
	other.change("put")
	var own string
	racing := writeHook{other.tree, func() {
		own = other.readETag()
		other.change("put")
	}}
	f := &fixture{t, other.tree, confighttp.New(confighttp.Config{Node: node{racing}})}
	if got := f.send(http.MethodPut, "value?", "").Header().Get("ETag"); got != own || got == other.readETag() {
		t.Errorf("ETag of PUT = %s, want %s, which a later write has replaced", got, own)
	}
	if got := f.send(http.MethodGet, "value?version=1", "").Header().Get("ETag"); got != own {
		t.Errorf("ETag of the written version = %s, want %s", got, own)
	}
	if w := f.send(http.MethodPut, "value?seen=0", ""); w.Header().Get("ETag") != "" {
		t.Errorf("refused PUT = %d with the ETag %s, want none", w.Code, w.Header().Get("ETag"))
	}
}
