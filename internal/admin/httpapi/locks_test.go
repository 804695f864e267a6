package httpapi

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

// newLocalLocks returns a handler that cannot query members.
func newLocalLocks() *Locks {
	l := &Locks{Sessions: new(Sessions), Clients: new(atomic.Pointer[zkcompat.Server])}
	l.Sessions.Init(clusterquery.NewService())
	return l
}

func TestAgentListsLocksUnderSearchedPrefix(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	l := newLocalLocks()
	get := func(query string) (code int, body string, list api.LockList) {
		w := httptest.NewRecorder()
		l.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/locks"+query, nil))
		_ = json.Unmarshal(w.Body.Bytes(), &list) // error responses are not JSON
		return w.Code, w.Body.String(), list
	}
	if code, body, _ := get(""); code != 503 || !strings.Contains(body, "see /readyz") {
		t.Errorf("GET before Start = %d %s, want 503", code, body)
	}
	create := func(session tiers.SessionID, path, data string, acl []tiers.ACL) {
		t.Helper()
		op := tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: acl}
		if session != 0 {
			op.Mode = tiers.Ephemeral
		}
		_, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: session, Ops: []tiers.Op{op}})
		if err != nil {
			t.Fatal(path, err)
		}
	}
	for _, id := range []tiers.SessionID{1, 2} {
		_, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: id, Ops: []tiers.Op{
			{Kind: tiers.OpOpenSession, Timeout: time.Minute}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"/locks", "/locks/a", "/elsewhere"} {
		create(0, dir, "", tiers.OpenACL)
	}
	const prefix = "x__lock__000000000"
	create(0, "/locks/a/"+prefix+"0", "persistent, so not a contender", tiers.OpenACL)
	create(2, "/locks/a/"+prefix+"2", "import", tiers.OpenACL)
	create(1, "/locks/a/"+prefix+"1", "nightly", tiers.OpenACL)
	create(1, "/elsewhere/"+prefix+"1", "", tiers.OpenACL)
	l.Start(AgentContenders(tier))
	code, body, list := get("?like=a")
	if code != 200 || list.Count != 1 || list.Locks[0].Path != "/locks/a" ||
		list.Locks[0].Holders[0].Name != "nightly" || list.Locks[0].Waiting[0].Name != "import" ||
		!strings.HasPrefix(list.Note, "This agent lists only the locks under /locks. ") {
		t.Errorf("GET ?like=a = %d %s, want /locks/a with one holder, one waiter and a note",
			code, body)
	}
	for like, want := range map[string]string{
		"/elsewhere/": "/elsewhere", "/elsewhere/x": "", "/else": "", "/locks/": "/locks/a",
		"/lo": "/locks/a", "/": "/locks/a", "//": "", "no/": "",
	} {
		code, body, list := get("?like=" + like)
		if code != 200 || list.Count != min(len(want), 1) ||
			want != "" && list.Locks[0].Path != want {
			t.Errorf("GET ?like=%s = %d %s, want lock %q", like, code, body, want)
		}
	}
}

// unavailableTier fails the reads of one kind with an error that names their path.
type unavailableTier struct {
	tiers.Tier
	fails tiers.Want
}

func (u unavailableTier) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want != u.fails {
		return tiers.View{}, nil
	}
	cause := &tiers.OpError{Op: "forward", Path: q.Path, Err: tiers.ErrUnavailable}
	return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: cause}
}

func TestFailedSearchForLocksNamesNoPath(t *testing.T) {
	t.Parallel()
	for name, fails := range map[string]tiers.Want{"contender": tiers.WantData, "ACL": tiers.WantStat} {
		t.Run(name, func(t *testing.T) {
			tier := memtier.New(memtier.Options{})
			defer tier.Close()
			l := newLocalLocks()
			l.Start(ContenderFinder{at: func(context.Context, string) (*contenders, error) {
				return &contenders{tier: unavailableTier{tier, fails},
					paths: []string{"/secret/x__lock__0000000001"}}, nil
			}})
			w := httptest.NewRecorder()
			l.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/locks", nil))
			if body := w.Body.String(); w.Code != 503 || strings.Contains(body, " /") ||
				!strings.Contains(body, tiers.ErrUnavailable.Error()) {
				t.Errorf("GET /v1/locks = %d %s, want 503 with the cause and without a path", w.Code, body)
			}
		})
	}
}
