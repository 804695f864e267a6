package server

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

// localRequest returns a request over a Unix socket, with the token of user unless that is empty.
func localRequest(ctx context.Context, method, target, user, body string) *http.Request {
	ctx = context.WithValue(ctx, http.LocalAddrContextKey, new(net.UnixAddr))
	r := httptest.NewRequestWithContext(ctx, method, "http://localhost"+target, strings.NewReader(body))
	if user != "" {
		r.Header.Set("Authorization", "Bearer "+tokenPrefix+user)
	}
	return r
}

// txnCall is a local request to /v1/tree/txn. Its ops are the elements of the list.
type txnCall struct {
	ops, user string
	handles   []string
}

// expect checks the status and the header Strata-Failed-Op, and returns the results.
func (c txnCall) expect(t *testing.T, srv *Server, status int, failedOp string) []api.ZnodeAt {
	t.Helper()
	r, w := localRequest(t.Context(), "POST", "/v1/tree/txn", c.user, "["+c.ops+"]"), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl -d sends it
	r.Header["Strata-Handle"] = c.handles
	srv.AdminHandler().ServeHTTP(w, r)
	if got := w.Header().Get("Strata-Failed-Op"); w.Code != status || got != failedOp {
		t.Fatalf("%.300s = %d at operation %q: %.300s, want %d at %q", c.ops, w.Code, got, w.Body, status, failedOp)
	}
	if failedOp != "" && !strings.Contains(w.Body.String(), "operation "+failedOp+":") {
		t.Errorf("%.300s = %s, want the index %s in the text", c.ops, w.Body, failedOp)
	}
	var response struct{ Results []api.ZnodeAt }
	if status == http.StatusOK {
		mustDo(t, "decode the results", json.Unmarshal(w.Body.Bytes(), &response))
	}
	return response.Results
}

const putA = `{"op":"put","path":"/t/a","value":"1"}`

func TestHTTPTransactionAppliesAllOperationsOrNone(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv := c.server(node)
		txnCall{}.expect(t, srv, 200, "")
		results := txnCall{ops: putA + `,{"op":"create","path":"/t/n-","sequential":true,"value_base64":"/w=="},
			{"op":"get","path":"/t/a"},{"op":"get","path":"/none"},{"op":"check","path":"/t/a","if_version":0},
			{"op":"delete","path":"/none","missing_ok":true},{"op":"put","path":"/t/ttl","ttl":"5s"}`,
		}.expect(t, srv, 200, "")
		got, err := json.Marshal(results)
		mustDo(t, "encode the results", err)
		zxid := results[0].ChangedZxid
		want := strings.ReplaceAll(`[{"path":"/t/a","value":"1","version":0,"size":1,Z},`+
			`{"path":"/t/n-0000000001","value_base64":"/w==","version":0,"size":1,Z},`+
			`{"path":"/t/a","value":"1","version":0,"size":1,Z},{},{},{},`+
			`{"path":"/t/ttl","value":"","version":0,"size":0,Z}]`,
			"Z", fmt.Sprintf(`"created_zxid":%q,"changed_zxid":%[1]q`, zxid))
		if string(got) != want {
			t.Errorf("results = %s, want %s", got, want)
		}

		const putB = `{"op":"put","path":"/t/b"},`
		for _, conflict := range []string{
			`{"op":"put","path":"/t/a","if_version":1}`, `{"op":"put","path":"/t/a","if_missing":true}`,
			`{"op":"delete","path":"/t/a","if_changed_zxid":"0x1"}`, `{"op":"delete","path":"/none"}`,
			`{"op":"check","path":"/t/a","if_created_zxid":"0x1"}`, `{"op":"create","path":"/t/a"}`,
		} {
			txnCall{ops: putB + conflict}.expect(t, srv, 409, "1")
		}
		txnCall{ops: putB + `{"op":"put","path":"/services/eventual"}`}.expect(t, srv, 400, "1")
		txnCall{ops: putB + `{"op":"put","path":"relative"}`}.expect(t, srv, 400, "1")
		txnCall{ops: putB + `{"op":"put","path":"/t/c","value":"` + strings.Repeat("x", 5<<20) + `"}`}.
			expect(t, srv, 413, "1")

		time.Sleep(time.Minute)
		txnCall{ops: `{"op":"check","path":"/t/b","if_missing":true},{"op":"check","path":"/t/ttl","if_missing":true},
			{"op":"put","path":"/t/a","if_changed_zxid":"` + zxid + `"},
			{"op":"delete","path":"/t/a","if_created_zxid":"` + zxid + `"}`}.expect(t, srv, 200, "")
		c.Isolate(node)
		txnCall{ops: putA}.expect(t, srv, 503, "")
	})
}

// forgeHandle changes one byte of a handle, and repairs its checksum.
func forgeHandle(t *testing.T, handle string, offset int) string {
	b, err := base64.RawURLEncoding.DecodeString(handle)
	mustDo(t, "decode the handle", err)
	b[offset]++
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	return base64.RawURLEncoding.EncodeToString(b)
}

func TestHandleGuardsHTTPTransactionWithoutRenewingItsLock(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		const passwordOffset, sessionOffset = 4, 27
		const conflict = `{"op":"delete","path":"/none"}`
		srv := c.server(node)
		grant := postJob("&ttl=4s").expect(t, c.server(c.other), 200)
		guarded := func(ops string) txnCall { return txnCall{ops: ops, handles: []string{grant.Handle}} }
		if results := guarded(putA).expect(t, srv, 200, ""); len(results) != 1 || results[0].Path != "/t/a" {
			t.Errorf("results = %v, want only that of the put", results)
		}
		guarded(putA+","+conflict).expect(t, srv, 409, "1")
		for _, handles := range [][]string{
			{""}, {"junk"}, {forgeHandle(t, grant.Handle, passwordOffset)}, {grant.Handle, "junk"},
		} {
			txnCall{ops: putA, handles: handles}.expect(t, srv, 400, "")
		}
		txnCall{ops: putA, handles: []string{forgeHandle(t, grant.Handle, sessionOffset)}}.expect(t, srv, 410, "")

		for time.Until(grant.until) > 100*time.Millisecond {
			guarded(putA).expect(t, srv, 200, "")
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(2500 * time.Millisecond) // less than a TTL after the last transaction
		guarded(conflict).expect(t, srv, 410, "")
		guarded("").expect(t, srv, 410, "")
	})
}

func TestRateLimitsApplyToEveryPathOfHTTPTransaction(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv, call := c.server(node), txnCall{ops: putA + `,{"op":"put","path":"/limited/a"}`}
		mustDo(t, "set a limit", limits.Set(t.Context(), c.Node(0), limits.Limit{Path: "/limited", Rate: 0.01}))
		time.Sleep(time.Second)
		call.expect(t, srv, 200, "")
		call.expect(t, srv, 429, "")
		txnCall{ops: putA}.expect(t, srv, 200, "")
	})
}

func TestHTTPTransactionAuthorizesAndAuditsEachOperation(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	second := func(user, op, path string) txnCall {
		return txnCall{user: user, ops: fmt.Sprintf(`%s,{"op":%q,"path":%q}`, putA, op, path)}
	}
	second("red", "put", "/config/red/x").expect(t, s.Server, 200, "")
	for _, op := range []string{"put", "create", "delete", "check", "get"} {
		second("blue", op, "/config/red/x").expect(t, s.Server, 403, "1")
		second("root", op, tiers.OwnPath+"/limits").expect(t, s.Server, 403, "1")
	}
	second("root", "put", "/zookeeper/quota/x").expect(t, s.Server, 403, "1")

	many := strings.Repeat(putA+",", 100) + `{"op":"create","path":"/t/last"}`
	txnCall{user: "red", ops: many}.expect(t, s.Server, 200, "")
	mustDo(t, "close the server", s.Close())
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	for _, want := range []string{
		`"ops":{"0":"put /t/a","1":"put /config/red/x"}`, `"1":"put /zookeeper/quota/x"`, `"100":"create /t/last"`,
	} {
		if !strings.Contains(s.log.log.String(), want) {
			t.Errorf("the audit log lacks %s", want)
		}
	}
}

// valuePage is the response to GET /v1/tree with values=true.
type valuePage struct {
	Children []string
	Znodes   []api.ZnodeAt
	Hidden   int
	Next     string
}

func getValuePage(t *testing.T, srv *Server, user, query string) (p valuePage) {
	t.Helper()
	reply := lockCall{method: "GET", target: "/v1/tree", query: "values=true&" + query, user: user}.expect(t, srv, 200)
	mustDo(t, "decode the page", json.Unmarshal([]byte(reply.text), &p))
	return p
}

func TestHTTPPagesListEveryChildWithItsValue(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		for _, dir := range []string{"/jobs", "/services/eventual"} {
			var want, got []string
			for _, name := range []string{"a", "j1", "j2", "j3", "j4", "z"} {
				stat, err := data.Put(t.Context(), c.Node(c.leader), dir+"/"+name, []byte(name))
				mustDo(t, "write a child", err)
				if name[0] == 'j' && dir == "/jobs" {
					want = append(want, name+" "+stat.Mzxid.String())
				} else if name[0] == 'j' {
					want = append(want, name)
				}
			}
			time.Sleep(5 * time.Second)

			pages := 0
			for after := ""; pages == 0 || after != ""; pages++ {
				p := getValuePage(t, c.server(node), "", "prefix=j&limit=2&path="+dir+"&after="+after)
				for _, z := range p.Znodes {
					if dir == "/jobs" { // an eventual route's zxids are local to a member
						*z.Value += " " + z.ChangedZxid
					}
					got = append(got, *z.Value)
				}
				after = p.Next
			}
			if !slices.Equal(got, want) || pages != 2 {
				t.Errorf("%s = %q in %d pages, want %q in 2", dir, got, pages, want)
			}
		}

		w := httptest.NewRecorder()
		c.server(node).AdminHandler().ServeHTTP(w,
			localRequest(t.Context(), "GET", "/v1/tree?values=true&path=/jobs&after=/jobs/j2", "", ""))
		if w.Code != http.StatusBadRequest {
			t.Errorf("page after a path = %d, want 400", w.Code)
		}
	})
}

func TestHTTPPagesAndTransactionsOmitHiddenAndLargeValues(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	const largeSize = 5 << 20
	for path, size := range map[string]int{"/big/a": largeSize, "/big/b": 3 << 20, "/big/c": 3 << 20, "/config/open": 1} {
		_, err := data.Put(t.Context(), s.super, path, []byte(strings.Repeat("x", size)))
		mustDo(t, "write "+path, err)
	}
	p := getValuePage(t, s.Server, "blue", "path=/big")
	if len(p.Znodes) != 2 || p.Next != "b" {
		t.Fatalf("children = %q, next = %q, want a page that ends at its size limit", p.Children, p.Next)
	}
	results := txnCall{user: "blue", ops: `{"op":"get","path":"/big/a"},{"op":"get","path":"/big/b"}`}.
		expect(t, s.Server, 200, "")
	for _, znodes := range [][]api.ZnodeAt{p.Znodes, results} {
		if z := znodes[0]; z.Value != nil || z.ValueBase64 != nil || z.Size != largeSize {
			t.Errorf("the large value has the size %d or is included, want only its size", z.Size)
		}
		if z := znodes[1]; z.Value == nil || len(*z.Value) != int(z.Size) {
			t.Error("the ordinary value is missing")
		}
	}

	if p := getValuePage(t, s.Server, "blue", "path=/config"); len(p.Znodes) != 1 || p.Hidden != 1 {
		t.Errorf("page = %+v, want /config/open and one hidden child", p)
	}
	_, err := data.Put(t.Context(), s.super, tiers.OwnPath+"/probe", nil)
	mustDo(t, "write a znode of Strata", err)
	p = getValuePage(t, s.Server, "root", "path=/zookeeper")
	if slices.ContainsFunc(p.Znodes, func(z api.ZnodeAt) bool { return z.Path == tiers.OwnPath }) {
		t.Errorf("page = %+v, want no %s", p, tiers.OwnPath)
	}
}
