package confighttp_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/largetest"
	"github.com/strata-coord/strata/tiers"
)

// listing is the response of GET /v1/config/values.
type listing struct {
	Index  uint64             `json:"index"`
	Values []confighttp.Value `json:"values"`
}

func parseListing(t *testing.T, w *httptest.ResponseRecorder) (index uint64, values map[string]string) {
	t.Helper()
	var l listing
	if err := json.Unmarshal(w.Body.Bytes(), &l); err != nil {
		t.Fatalf("GET = %d %.200s, want JSON", w.Code, w.Body)
	}
	if n := w.Result().ContentLength; n != int64(w.Body.Len()) {
		t.Errorf("Content-Length = %d, want %d", n, w.Body.Len())
	}
	values = make(map[string]string)
	for _, v := range l.Values {
		data := string(v.ValueBase64)
		if v.Value != nil {
			data = *v.Value
		}
		values[strings.TrimPrefix(v.Path, valuePath)] = data
	}
	return l.Index, values
}

// write applies steps like "+/a=1" (create), "!/a=1" (create, unreadable), "=/a=2" and "-/a" below
// valuePath, in one transaction.
func (f *fixture) write(steps string) {
	txn := tiers.Txn{Caller: []tiers.Identity{{Scheme: "super"}}}
	for step := range strings.FieldsSeq(steps) {
		path, data, _ := strings.Cut(step[1:], "=")
		op := tiers.Op{Kind: tiers.OpCreate, Path: valuePath + path, Data: []byte(data),
			ACL: tiers.OpenACL, Version: tiers.AnyVersion}
		switch step[0] {
		case '!':
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "ann:hash"}}}
		case '=':
			op.Kind = tiers.OpSetData
		case '-':
			op.Kind = tiers.OpDelete
		}
		txn.Ops = append(txn.Ops, op)
	}
	if _, err := tiers.Do(f.t.Context(), f.tree, txn); err != nil {
		f.t.Errorf("write %s: %v", steps, err)
	}
}

func TestListingHasReadableValuesButNoEmptyParents(t *testing.T) {
	f := newFixture(t)
	f.change("put")
	f.write("+/a=1 +/a/b=\xff +/dir +/dir/sub +/dir/sub/c=3 +/empty !/empty/key=4 !/secret=5 +/secret/open=6")
	want := map[string]string{"": "data", "/a": "1", "/a/b": "\xff", "/dir/sub/c": "3", "/empty": ""}
	if _, got := parseListing(t, f.send(http.MethodGet, "values?", "")); !maps.Equal(got, want) {
		t.Errorf("values = %q, want %q", got, want)
	}

	f.write("==")
	delete(want, "")
	if _, got := parseListing(t, f.send(http.MethodGet, "values?", "")); !maps.Equal(got, want) {
		t.Errorf("values below an empty prefix = %q, want %q", got, want)
	}
}

func TestListingPollEndsOnlyOnReadableChange(t *testing.T) {
	const wait = 100 * time.Second
	for steps, want := range map[string]time.Duration{
		"=/a=2": time.Second, "+/a/new": time.Second, "-/a": time.Second, "-/a +/a=1": time.Second,
		"=/secret=2": wait, "=/secret/open=2": wait, "!/empty/key": wait, "!/key": wait,
	} {
		t.Run(steps, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.change("put")
				f.write("+/a=1 +/empty !/secret +/secret/open")
				before, _ := parseListing(t, f.send(http.MethodGet, "values?index=0", ""))
				defer synctest.Wait() // the poll can end before the write returns
				time.AfterFunc(time.Second, func() { f.write(steps) })

				began := time.Now()
				after, _ := parseListing(t, f.send(http.MethodGet, fmt.Sprintf("values?index=%d&wait=%v", before, wait), ""))
				if took := time.Since(began); took != want {
					t.Errorf("the poll took %v, want %v", took, want)
				}
				if changed := after != before; changed != (want != wait) {
					t.Errorf("index changed = %v, want %v", changed, !changed)
				}
				if _, _, watches := f.tree.WatchStats(); watches != 0 {
					t.Errorf("%d watches remain, want 0", watches)
				}
			})
		})
	}
}

func TestListingPollWaitsForMissingPrefix(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		began := time.Now()
		if w := f.send(http.MethodGet, "values?index=7", ""); w.Code != http.StatusNotFound || time.Since(began) > 0 {
			t.Errorf("poll with an old index = %d after %v, want 404 immediately", w.Code, time.Since(began))
		}
		defer synctest.Wait() // the poll can end before the write returns
		time.AfterFunc(time.Second, func() { f.change("put") })
		if w := f.send(http.MethodGet, "values?index=0", ""); w.Code != http.StatusOK || time.Since(began) != time.Second {
			t.Errorf("poll with index 0 = %d after %v, want 200 after 1s", w.Code, time.Since(began))
		}
	})
}

func TestListingCountsLargeValuesInFull(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x, value := largetest.New(t), largetest.Random(2<<20)
		x.Put(value)
		if _, got := parseListing(t, getRoute(x, "values")); got[largetest.Path] != string(value) {
			t.Errorf("the value has %d bytes, want the %d that were written", len(got[largetest.Path]), len(value))
		}

		const textCheck = 1 << 20 // more than the check for UTF-8 reads of a binary value
		x.ChunkBytes.Store(0)
		x.OnChunk = func(context.Context, *tiers.View) error {
			if x.ChunkBytes.Load() > textCheck {
				return tiers.ErrNoNode
			}
			return nil
		}
		if w := getRoute(x, "values"); w.Code != http.StatusServiceUnavailable {
			t.Errorf("GET without the last chunks = %d %.200s, want 503", w.Code, w.Body)
		}

		x.Put(make([]byte, tiers.MaxReadBytes))
		if w := getRoute(x, "values"); w.Code != http.StatusRequestEntityTooLarge {
			t.Errorf("GET above the limit = %d %.200s, want 413", w.Code, w.Body)
		}
	})
}

// nestedRoute is a tier without a quorum, whose state is a minute old, and in which valuePath/a has
// its own contract.
type nestedRoute struct {
	tiers.Tier
	nested tiers.Contract
}

func (n nestedRoute) Contract(path string) tiers.Contract {
	if path == valuePath+"/a" {
		return n.nested
	}
	return n.Tier.Contract(path)
}

func (n nestedRoute) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := n.Tier.Read(ctx, q)
	v.Staleness = time.Minute
	return v, err
}

func TestListingHonorsContractsOfRoutes(t *testing.T) {
	for _, c := range []struct {
		name, below string
		nested      tiers.Contract
		want        int
	}{
		{"within max-staleness", "", tiers.Contract{MaxStaleness: time.Hour}, http.StatusOK},
		{"beyond max-staleness", "", tiers.Contract{MaxStaleness: time.Second}, http.StatusServiceUnavailable},
		{"eventual", "/a", tiers.Contract{Tier: "eventual"}, http.StatusConflict},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.change("put")
			f.write("+/a=1")
			f.handler = confighttp.New(confighttp.Config{Node: node{nestedRoute{f.tree, c.nested}}})
			if w := f.send(http.MethodGet, "values?path="+valuePath+c.below, ""); w.Code != c.want {
				t.Errorf("GET = %d %s, want %d", w.Code, w.Body, c.want)
			}
		})
	}
}

func TestListingEncodesValuesAsPackageJSONDoes(t *testing.T) {
	var ascii []byte
	for c := range byte(128) {
		ascii = append(ascii, c)
	}
	values := []string{
		"", "plain", string(ascii), string(ascii[:'&']), "\"\\\x7f", "<", ">", "&", "\u2028", "\u2029",
		"é€\ufffd", "\xff", "a\xe2", strings.Repeat("<\n", 50<<10), strings.Repeat("\xff", 50<<10), "last",
	}
	f := newFixture(t)
	var want []string
	for i, value := range values {
		path := fmt.Sprintf("%s/%02d<\"é", valuePath, i)
		stat, err := config.Put(t.Context(), node{f.tree}, path, []byte(value), "")
		if err != nil {
			t.Fatal(err)
		}
		v := confighttp.ValueOf(path, &tiers.Revision{}, []byte(value))
		entry, _ := json.Marshal(struct {
			Path        string    `json:"path"`
			Time        time.Time `json:"time"`
			Size        int       `json:"size"`
			Value       *string   `json:"value,omitempty"`
			ValueBase64 []byte    `json:"value_base64,omitempty"`
		}{path, time.UnixMilli(stat.Mtime).UTC(), len(value), v.Value, v.ValueBase64})
		want = append(want, string(entry))
	}

	w := f.send(http.MethodGet, "values?", "")
	parseListing(t, w)
	if _, got, _ := strings.Cut(w.Body.String(), "\n"); got != strings.Join(want, ",\n")+"\n]}\n" {
		t.Errorf("values = %.3000s, want %.3000s", got, strings.Join(want, ",\n"))
	}
}
