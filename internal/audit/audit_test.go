package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

var (
	super    = identity.Super()
	admin    = []tiers.Identity{identity.Subject("CN=admin"), super}
	ordinary = []tiers.Identity{identity.Address("10.0.0.4"), identity.Login("web:secret")}
	applied  = tiers.Completed(tiers.Receipt{Zxid: 7}, nil)
)

func deletion(caller []tiers.Identity, paths ...string) *tiers.Txn {
	txn := &tiers.Txn{Caller: caller}
	for _, path := range paths {
		txn.Ops = append(txn.Ops, tiers.Op{Kind: tiers.OpDelete, Path: path})
	}
	return txn
}

// logged returns the text that a Log writes for the calls that f makes.
func logged(allWrites bool, f func(*Log)) string {
	var out bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&out, nil)), allWrites)
	f(l)
	return out.String()
}

func TestOnlyAdministrativeWritesAreRecordedByDefault(t *testing.T) {
	agent := Origin{Agent: "10.0.0.9:5", DefaultTag: "10.0.0.9"}
	root := Origin{Agent: "127.0.0.1:5", Identities: []tiers.Identity{super}}
	for _, c := range []struct {
		name   string
		from   Origin
		caller []tiers.Identity
		path   string
		want   string // empty if there must be no record
	}{
		{"ordinary client", Origin{}, ordinary, "/a", ""},
		{"ordinary client below /zookeeper", Origin{}, ordinary, "/zookeeper/quota/a", ""},
		{"application that claims super", Origin{}, []tiers.Identity{super}, "/a", ""},
		{"trusted agent that claims super", agent, []tiers.Identity{super}, "/a", ""},
		{"application changes a setting", Origin{}, []tiers.Identity{super}, tiers.OwnPath + "/limits/a",
			`who=embedded from="" super=true what=delete`},
		{"trusted agent changes a setting", agent, []tiers.Identity{super, tiers.Tag("ann@laptop")},
			tiers.OwnPath + "/acl-inherit",
			"who=anonymous from=10.0.0.9:5 super=true agent=10.0.0.9:5 tag=ann@laptop what=delete"},
		{"super user behind a trusted agent", agent,
			append([]tiers.Identity{super, tiers.Tag("10.0.0.9")}, ordinary...), "/a",
			"who=digest:web from=10.0.0.4 super=true agent=10.0.0.9:5 what=delete path=/a result=ok zxid=0x7"},
		{"local admin token", root, root.Identities, "/a", "who=local-admin from=127.0.0.1:5"},
	} {
		got := logged(false, func(l *Log) {
			l.Observe(t.Context(), &c.from, deletion(c.caller, c.path), applied)
		})
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: log = %q, want %q", c.name, got, c.want)
		}
	}
}

func TestIdentitiesAreLoggedWithoutSecrets(t *testing.T) {
	sha256, err := identity.ParseAlgorithm("SHA-256")
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[tiers.Identity]string{
		identity.Login("ann:secret"):             "digest:ann",
		identity.Login("ann:secret:more"):        "digest:ann",
		identity.Login("secret"):                 "digest:***",
		sha256.Login("secret"):                   "digest:***",
		{Scheme: "digest", ID: "ann:secret"}:     "digest:ann",
		{Scheme: "digest", ID: "secret"}:         "digest:***",
		{Scheme: "auth", ID: "ann:secret"}:       "auth:***",
		{Scheme: "auth"}:                         "auth:",
		{Scheme: "sasl", ID: "ann@REALM"}:        "sasl:ann@REALM",
		{Scheme: "sasl", ID: "ann:secret"}:       "sasl:ann",
		{Scheme: "jwt", ID: "secret"}:            "jwt:***",
		identity.Subject("CN=ann,O=Acme"):        "x509:CN=ann,O=Acme",
		identity.Address("fd00::1"):              "ip:fd00::1",
		tiers.Anyone:                             "world:anyone",
		identity.Login(strings.Repeat("s", 999)): "digest:***",
	} {
		acl := []tiers.ACL{{Who: id, Perms: tiers.PermRead | tiers.PermCreate}}
		if got := formatACL(acl); got != want+":cr" {
			t.Errorf("formatACL(%v) = %q, want %q", acl, got, want+":cr")
		}
	}
}

func TestURIOmitsCredentials(t *testing.T) {
	for uri, want := range map[string]string{
		"/v1/leave":                               "/v1/leave",
		"/v1/tree?path=%2Fa&version=1":            "/v1/tree?path=%2Fa&version=1",
		"/v1/tree?Access_Token=secret&path=/a":    "/v1/tree?Access_Token=***&path=/a",
		"/v1/config/value?value=secret":           "/v1/config/value?value=***",
		"/v1/limits?identity=digest:ann":          "/v1/limits?identity=digest:ann",
		"/v1/limits?identity=digest%3Aann%3Ahash": "/v1/limits?identity=***",
	} {
		u, err := url.ParseRequestURI(uri)
		if err != nil {
			t.Fatal(err)
		}
		if got := URI(u); got != want {
			t.Errorf("URI(%q) = %q, want %q", uri, got, want)
		}
	}
}

func TestClientTextIsEscapedAndBounded(t *testing.T) {
	long := "\n\x1b[2J" + strings.Repeat("é", 1<<16)
	txn := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetACL, Path: long}}}
	for range 100 {
		txn.Caller = append(txn.Caller, tiers.Tag(long), identity.Subject(long), identity.Address(long))
		txn.Ops[0].ACL = append(txn.Ops[0].ACL, tiers.ACL{Who: tiers.Identity{Scheme: long, ID: long}})
	}
	got := logged(true, func(l *Log) { l.Observe(t.Context(), new(Origin), &txn, applied) })
	if len(got) > 10<<10 {
		t.Errorf("the record has %d bytes, want at most 10 KiB", len(got))
	}
	if strings.Count(got, "\n") != 1 || strings.Contains(got, "\x1b") {
		t.Errorf("log = %q, want one line without control characters", got)
	}
}

func TestFailuresAreNamedPerOperation(t *testing.T) {
	write := tiers.WriteID{Member: 1, Incarnation: 2, Number: 3}
	for _, c := range []struct {
		err  error
		want []string
	}{
		{tiers.ErrNoAuth, []string{"/a result=aborted op=1 ops=3", "/b result=denied", "/c result=aborted"}},
		{&tiers.ValueError{Reason: "secret"}, []string{"/b result=bad-value"}},
		{errors.New("secret"), []string{"/b result=failed"}},
		{&tiers.UnknownOutcomeError{Cause: tiers.ErrUnavailable, Write: write},
			[]string{"/a result=unknown", "/c result=unknown op=3 ops=3 write=" + write.String()}},
	} {
		got := logged(true, func(l *Log) {
			p := new(tiers.Pending)
			l.Observe(t.Context(), new(Origin), deletion(ordinary, "/a", "/b", "/c"), p)
			p.Complete(tiers.Receipt{Results: tiers.FailedResults(3, 1, c.err)}, c.err)
		})
		for _, want := range c.want {
			if !strings.Contains(got, want) || strings.Contains(got, "secret") {
				t.Errorf("log after %v = %s, want %q and no secret", c.err, got, want)
			}
		}
	}
}

func TestEachWriteOfRequestIsLoggedOnce(t *testing.T) {
	const writes = maxIncluded + 5
	for requestIsLogged, wantIncluded := range map[bool]int{true: maxIncluded, false: 0} {
		request := &Request{Who: "ann", From: "10.0.0.1:5", Admin: true, Logged: requestIsLogged}
		ctx := request.Context(t.Context())
		var included []slog.Attr
		got := logged(false, func(l *Log) {
			for i := range writes {
				l.Observe(ctx, new(Origin), deletion(nil, fmt.Sprint("/", i)), applied)
			}
			included = request.Finish()
			l.Observe(ctx, new(Origin), deletion(nil, "/background"), applied)
		})
		if len(included) != wantIncluded {
			t.Errorf("the request includes %d writes, want %d", len(included), wantIncluded)
		}
		n := strings.Count(got, "who=ann from=10.0.0.1:5")
		if n != writes-wantIncluded || n != strings.Count(got, "\n") {
			t.Errorf("log = %s, want only ann's other %d writes", got, writes-wantIncluded)
		}
	}
}

func TestUnansweredWriteOfRequestHasUnknownOutcome(t *testing.T) {
	request := &Request{Admin: true, Logged: true}
	logged(false, func(l *Log) {
		l.Observe(request.Context(t.Context()), new(Origin), deletion(nil, "/a"), new(tiers.Pending))
	})
	if got := fmt.Sprint(request.Finish()); !strings.Contains(got, "path=/a result=unknown") {
		t.Errorf("Finish() = %s, want an unknown outcome for /a", got)
	}
}

// stalledOutput blocks writes until resume is closed.
type stalledOutput struct {
	resume chan struct{}
	text   bytes.Buffer
}

func (o *stalledOutput) Write(b []byte) (int, error) {
	<-o.resume
	return o.text.Write(b)
}

func TestStalledOutputNeitherBlocksNorLosesRecordsSilently(t *testing.T) {
	out := &stalledOutput{resume: make(chan struct{})}
	queued := logqueue.Open(slog.New(slog.NewTextHandler(out, nil)))
	l := New(queued.Logger, true)
	const writes = 16<<20/maxPath + 100 // exceeds a share of the queue
	flood := deletion(ordinary, "/"+strings.Repeat("a", maxPath))
	for range writes {
		l.Observe(t.Context(), new(Origin), flood, applied)
	}
	l.Observe(t.Context(), new(Origin), deletion(admin, "/billing"), applied)
	close(out.resume)
	queued.Close(t.Context())

	got := out.text.String()
	if !strings.Contains(got, "path=/billing") {
		t.Error("other clients have displaced the administrator's record")
	}
	report := regexp.MustCompile(`level=ERROR .* dropped=(\d+) of_administrators=0`).FindStringSubmatch(got)
	if report == nil {
		t.Fatal("the log does not report dropped records")
	}
	dropped, _ := strconv.Atoi(report[1])
	if written := strings.Count(got, "who=digest:web"); written+dropped != writes {
		t.Errorf("%d records were written and %d reported as dropped, want a total of %d", written,
			dropped, writes)
	}
}

// multi returns a transaction that deletes n znodes, whose paths have at least the given length.
func multi(n, pathLength int) *tiers.Txn {
	paths := make([]string, n)
	for i := range paths {
		paths[i] = fmt.Sprintf("/%0*d", pathLength-1, i)
	}
	return deletion(ordinary, paths...)
}

func TestBurstOfMultisFitsInQueue(t *testing.T) {
	const multis, ops = 100, 1000
	faketime.Test(t, func(t *testing.T) {
		out := &stalledOutput{resume: make(chan struct{})}
		queued := logqueue.Open(slog.New(slog.NewTextHandler(out, nil)))
		l, txn := New(queued.Logger, true), multi(ops, 40)
		for range multis {
			l.Observe(t.Context(), new(Origin), txn, applied)
		}
		close(out.resume)
		queued.Close(t.Context())
		if got := strings.Count(out.text.String(), WriteMessage); got != multis*ops {
			t.Errorf("%d records were written, want %d", got, multis*ops)
		}
	})
}

func liveHeap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestMemoryIsBoundedBehindStalledOutput(t *testing.T) {
	const maxHeap = 22 << 20 // a share of 16 MiB, and the allocator's rounding
	acl := []tiers.ACL{{Who: identity.Subject("CN=" + strings.Repeat("a", 200))}}
	for name, next := range map[string]func() *tiers.Txn{
		"single writes": func() *tiers.Txn { return multi(1, 8) },
		"multis":        func() *tiers.Txn { return multi(1000, 8) },
		"long paths":    func() *tiers.Txn { return multi(100, 1000) },
		"ACLs": func() *tiers.Txn {
			return &tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetACL, Path: "/a", ACL: slices.Repeat(acl, 4)}}}
		},
		"large values": func() *tiers.Txn {
			return &tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: "/a", Data: make([]byte, 1024)}}}
		},
		"unrecorded operations": func() *tiers.Txn {
			txn := multi(100, 8)
			for i := range 99 {
				txn.Ops[i] = tiers.Op{Kind: tiers.OpCheck, Path: tiers.PiecesPath}
			}
			return txn
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				out := &stalledOutput{resume: make(chan struct{})}
				queued := logqueue.Open(slog.New(slog.NewTextHandler(out, nil)))
				l, before := New(queued.Logger, true), liveHeap()
				for n := 0; queued.Dropped(nil) == 0 && n < 100_000; n++ {
					l.Observe(t.Context(), new(Origin), next(), applied)
				}
				if used := liveHeap() - before; used > maxHeap {
					t.Errorf("the full queue uses %d bytes, want at most %d", used, maxHeap)
				}
				queued.Close(t.Context())
				close(out.resume)
			})
		})
	}
}

// ordinaryWrite returns a function that passes a write that is not audited to a Log.
func ordinaryWrite(ctx context.Context) func() {
	l, from := New(slog.New(slog.DiscardHandler), false), new(Origin)
	ops := deletion(nil, "/a").Ops
	return func() { l.Observe(ctx, from, &tiers.Txn{Caller: ordinary, Ops: ops}, applied) }
}

func TestOrdinaryWriteDoesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(100, ordinaryWrite(t.Context())); n != 0 {
		t.Errorf("allocations per write = %v, want 0", n)
	}
}

func BenchmarkOrdinaryWrite(b *testing.B) {
	write := ordinaryWrite(b.Context())
	for b.Loop() {
		write()
	}
}
