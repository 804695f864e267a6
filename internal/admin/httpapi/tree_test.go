package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type treeNode struct{ tier tiers.Tier }

func (n treeNode) Tier() tiers.Tier { return n.tier }

func TestTreeEndpointsReadSearchAndDelete(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{Histories: 10})
	defer tier.Close()
	for _, path := range []string{"/a", "/a/Limits", "/a/x", "/a/x/limits", "/a/x/y", "/b", "/b/c",
		"/zookeeper/strata", "/zookeeper/strata/limits"} {
		op := tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL}
		if strings.HasSuffix(path, "limits") {
			op.Data = []byte("max: 1")
		}
		txn := tiers.Txn{Caller: []tiers.Identity{{Scheme: "super"}}, Ops: []tiers.Op{op}}
		if _, err := tiers.Do(t.Context(), tier, txn); err != nil {
			t.Fatal(err)
		}
	}
	var z Tree
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/tree", z.ServeZnode)
	mux.HandleFunc("GET /v1/tree/find", z.ServeFind)
	mux.HandleFunc("GET /v1/tree/value", z.ServeValue)
	mux.HandleFunc("DELETE /v1/tree", z.ServeDelete)
	request := func(method, target string) string {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), method, target, nil)
		if method == "DELETE" && !strings.Contains(target, "unsure") {
			r.Header.Set("Strata-Confirm", "delete")
		}
		mux.ServeHTTP(w, r)
		return fmt.Sprint(w.Code, " ", w.Body)
	}
	if got := request("GET", "/v1/tree?path=/"); !strings.HasPrefix(got, "503 ") {
		t.Errorf("GET before Start = %s, want 503", got)
	}
	z.Start(treeNode{tier})
	for _, x := range []struct{ method, target, has string }{
		{"GET", "?path=/a", `"children":["Limits","x"],"child_count":2}`},
		{"GET", "?path=/a&limit=1", `"children":["Limits"],"child_count":`},
		{"GET", "?path=/a&limit=1&after=Limits", `,"child_offset":1}`},
		{"GET", "?path=/a&after=~", `"children":[],`},
		{"GET", "?path=/a&limit=0", "400 limit="},
		{"GET", "?path=/a&like=LIM", `"children":["Limits"],"child_count":1}`},
		{"GET", "?path=/a/x/limits", `"value":"max: 1","tier":"memory","conditional":true,"children"`},
		{"GET", "?path=/a/x/limits&head=true", `"head":"6d61783a2031"`},
		{"GET", "/find?below=/b", `"tier":"memory"`},
		{"GET", "?path=a", "400 "},
		{"GET", "/value?path=/a/x/limits", "200 max: 1"},
		{"GET", "/value?path=/none", "404 "},
		{"GET", "/value?path=a", "400 "},
		{"GET", "/find?like=limits", `"count":2,"whole":true}`},
		{"GET", "/find?below=/a/x&like=limits&values=true", `{"znodes":[{"path":"/a/x/limits","changed":"20`},
		{"GET", "/find?below=/b", `"count":2,"whole":true}`},
		{"GET", "/find?below=/none", `{"znodes":[],"count":0,"whole":true}`},
		{"GET", "/find?below=b", "400 "},
		{"DELETE", "?path=/a/x&version=0", "409 /a/x has 2 children"},
		{"DELETE", "?path=/a/x&version=0&unsure", "400 this deletes data"},
		{"DELETE", "?path=/a/x&version=1&below=true", "409 "},
		{"GET", "?path=/a/x", `"changed_zxid":"0x`},
		{"DELETE", "?path=/a/x&version=0&changed_zxid=0x7f&below=true", "409 "},
		{"DELETE", "?path=/a/x&version=0&changed_zxid=x&below=true", "400 bad arguments: changed_zxid="},
		{"DELETE", "?path=/a/x", "400 version="},
		{"DELETE", "?path=/&version=0", "400 path="},
		{"DELETE", "?path=/zookeeper/strata&version=0", "400 cannot delete /zookeeper/strata:"},
		{"GET", "/find?like=limits", `"count":2,"whole":true}`},
		{"DELETE", "?path=/a/x&version=0&below=true", `{"deleted":"/a/x"}`},
		{"GET", "?path=/a/x", "404 "},
	} {
		if got := request(x.method, "/v1/tree"+x.target); !strings.Contains(got, x.has) {
			t.Errorf("%s %s = %s, want it to contain %s", x.method, x.target, got, x.has)
		}
	}
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/a/x", Want: tiers.WantHistory})
	if err != nil || len(v.History[0].Who) == 0 || v.History[0].Who[0] != tiers.Tag("@192.0.2.1") {
		t.Errorf("history = %+v, %v, want the deletion attributed to the caller's address",
			v.History, err)
	}
}

func TestFindListsEmptyValuesButNoDirectories(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	create := func(path, data string) tiers.Op {
		return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
	}
	for _, op := range []tiers.Op{
		create("/unused", ""), create("/c", ""), create("/c/created-empty", ""),
		create("/c/emptied", "x"), create("/c/emptied/child", "x"),
		{Kind: tiers.OpSetData, Path: "/c/emptied", Version: tiers.AnyVersion},
		create("/c/dir", ""), create("/c/dir/deleted", "x"),
		{Kind: tiers.OpDelete, Path: "/c/dir/deleted", Version: tiers.AnyVersion},
	} {
		if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
	}
	var z Tree
	z.Start(treeNode{tier})
	for below, want := range map[string][]string{
		"/c": {"/c/created-empty", "/c/emptied", "/c/emptied/child"}, "/unused": nil,
	} {
		found, err := z.find(httptest.NewRequestWithContext(t.Context(), "GET",
			"/v1/tree/find?values=true&below="+below, nil), treeNode{tier})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, x := range found.(*findings).Znodes {
			got = append(got, x.Path)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("values below %s = %q, want %q", below, got, want)
		}
	}

	w := httptest.NewRecorder()
	z.ServeValue(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/tree/value?path=/c/emptied", nil))
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/c/emptied", Want: tiers.WantStat})
	if got := w.Header().Get("Strata-Changed-Zxid"); err != nil || got != v.Stat.Mzxid.String() {
		t.Errorf("Strata-Changed-Zxid = %q, want %v (%v)", got, v.Stat.Mzxid, err)
	}
}

func TestTreeMarksTTLZnode(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	if _, err := data.Put(t.Context(), treeNode{tier}, "/hosts/h1", nil, data.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{"/hosts": false, "/hosts/h1": true} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/tree?path="+path, nil)
		z, err := showZnode(r, treeNode{tier})
		if err != nil || z.HasTTL != want {
			t.Errorf("znode %s = %+v, %v, want HasTTL %t", path, z, err, want)
		}
	}
}
