package confighttp_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/largetest"
	"github.com/strata-coord/strata/tiers"
)

func getRoute(x *largetest.Tree, route string, parameters ...string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	if !strings.HasPrefix(route, "releases/") {
		route += "?path=" + largetest.Path + strings.Join(parameters, "")
	}
	r := httptest.NewRequest(http.MethodGet, "/v1/config/"+route, nil)
	confighttp.New(confighttp.Config{Node: x}).ServeHTTP(w, r)
	return w
}

func TestStreamedValueEqualsJSONOfValueOf(t *testing.T) {
	text := strings.Repeat("é€😀\u2028\ufffd\"<\n\x00", 20_000) // blocks and chunks split its runes
	for name, value := range map[string]string{
		"empty":           "",
		"text":            text,
		"invalid start":   "\xff" + text,
		"invalid end":     text + "a\x80",
		"incomplete rune": text + "\xf0\x9f\x98",
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				x := largetest.New(t)
				expectVersion := func(number int64) {
					t.Helper()
					data, revision, err := config.At(t.Context(), x, largetest.Path, number)
					if err != nil {
						t.Fatal(err)
					}
					want, _ := json.Marshal(confighttp.ValueOf(largetest.Path, &revision, data))
					w := getRoute(x, "value")
					if revision.Deleted {
						w = getRoute(x, "value", fmt.Sprint("&version=", number))
					}
					if w.Body.String() != string(want)+"\n" {
						t.Errorf("GET = %.200s, want %.200s", w.Body, want)
					}
					if n := w.Result().ContentLength; !revision.Deleted && n != int64(w.Body.Len()) {
						t.Errorf("Content-Length = %d, want %d", n, w.Body.Len())
					}
				}
				config.Put(t.Context(), x, largetest.Path, []byte(value), "without chunks")
				expectVersion(0)
				x.Put([]byte("in chunks: " + value))
				expectVersion(1)
				tiers.Do(t.Context(), x.Tier(), tiers.Txn{Ops: []tiers.Op{
					{Kind: tiers.OpDelete, Path: largetest.Path, Version: tiers.AnyVersion},
				}})
				expectVersion(2)
			})
		})
	}
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestDiffDoesNotAssembleLargeValues(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const size = 6 << 20
		x, from := largetest.New(t), largetest.Random(size)
		to := slices.Concat(from[:size/2], []byte("inserted"), from[size/2:])
		x.Put(from)
		x.Put(to)

		before := liveHeap()
		checkHeap := sync.OnceFunc(func() {
			if held := liveHeap() - before; held > size {
				t.Errorf("the diff holds %d bytes, want less than one value's %d", held, size)
			}
		})
		x.OnChunk = func(context.Context, *tiers.View) error {
			if x.ChunkBytes.Load() > size*3/2 {
				checkHeap()
			}
			return nil
		}
		var got confighttp.Difference
		err := json.Unmarshal(getRoute(x, "diff").Body.Bytes(), &got)
		if want := config.Diff("version 0", "version 1", from, to); err != nil || got.Diff != want {
			t.Errorf("diff = %q, %v, want %q", got.Diff, err, want)
		}
	})
}

func TestLargeReadFailsOnlyWithoutProgressOrChunks(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x := largetest.New(t)
		x.Put([]byte("old"))
		x.Put([]byte(strings.Repeat("text ", 1<<20)))
		for name, c := range map[string]struct {
			delay time.Duration // of each chunk
			err   error
			want  int
		}{
			"slow":      {2 * time.Second, nil, http.StatusOK},
			"stalled":   {6 * time.Second, nil, http.StatusServiceUnavailable},
			"collected": {0, tiers.ErrNoNode, http.StatusNotFound},
		} {
			x.OnChunk = func(ctx context.Context, _ *tiers.View) error {
				if c.err != nil {
					return c.err
				}
				return retry.Sleep(ctx, c.delay)
			}
			for _, route := range []string{"value", "diff"} {
				want := c.want
				if route == "value" && want == http.StatusNotFound { // the znode still exists
					want = http.StatusServiceUnavailable
				}
				if w := getRoute(x, route); w.Code != want {
					t.Errorf("GET %s with %s chunks = %d %.200s, want %d", route, name, w.Code, w.Body, want)
				}
			}
		}
	})
}

func TestReleaseDetailsCompareCreatedAndDeletedValuesWithNothing(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		x, deleted := largetest.New(t), make([]byte, 5<<20)
		x.Put(deleted)
		p, err := release.Prepare(t.Context(), x, release.Release{Name: "sale", Changes: []release.Change{
			{Path: largetest.Path, Delete: true}, {Path: "/config/new", Value: []byte("a\n")},
		}})
		if err == nil {
			_, err = p.Apply(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}

		want := []confighttp.Diff{
			{Path: largetest.Path, Diff: config.Diff("version 0", "version 1", deleted, nil)},
			{Path: "/config/new", Diff: config.Diff("version -1", "version 0", nil, []byte("a\n"))},
		}
		var got confighttp.ReleaseDetails
		err = json.Unmarshal(getRoute(x, "releases/sale").Body.Bytes(), &got)
		if err != nil || !slices.Equal(got.Diffs, want) {
			t.Errorf("diffs = %q, %v, want %q", got.Diffs, err, want)
		}
	})
}
