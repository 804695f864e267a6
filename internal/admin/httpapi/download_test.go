package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/largetest"
	"github.com/strata-coord/strata/tiers"
)

// download is a route that serves a large value.
type download struct {
	*largetest.Tree
	handler http.Handler
	target  string
	value   []byte
}

func forEachDownloadRoute(t *testing.T, test func(*testing.T, *download)) {
	for _, api := range []string{"tree", "config"} {
		t.Run(api, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				x := largetest.New(t)
				tree, config, mux := new(Tree), new(Config), http.NewServeMux()
				tree.Start(x)
				config.Start(t.Context(), x)
				mux.HandleFunc("/v1/tree/value", tree.ServeValue)
				mux.Handle("/v1/config/value", config.Endpoint((*confighttp.Handler).ServeValue))
				d := &download{x, mux, "/v1/" + api + "/value?path=" + largetest.Path, largetest.Random(3 << 20)}
				x.Put(d.value)
				test(t, d)
			})
		})
	}
}

// pausedClient calls pause before it accepts the first byte of the body.
type pausedClient struct {
	*httptest.ResponseRecorder
	pause func()
}

func (c pausedClient) Write(b []byte) (int, error) {
	if c.Body.Len() == 0 {
		c.pause()
	}
	return c.ResponseRecorder.Write(b)
}

// get returns the status and the value. It reports a truncated body as an HTTP client does.
func (d *download) get(pause func()) (status int, value []byte, err error) {
	w := pausedClient{httptest.NewRecorder(), pause}
	d.handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, d.target, nil))
	if int64(w.Body.Len()) < w.Result().ContentLength {
		return w.Code, nil, io.ErrUnexpectedEOF
	}
	if w.Header().Get("Content-Type") != "application/json" {
		return w.Code, w.Body.Bytes(), nil
	}
	var v confighttp.Value
	err = json.Unmarshal(w.Body.Bytes(), &v)
	return w.Code, v.ValueBase64, err
}

func TestSlowDownloadHoldsFewChunksAndKeepsItsVersion(t *testing.T) {
	forEachDownloadRoute(t, func(t *testing.T, d *download) {
		_, got, err := d.get(func() {
			if n := int(d.ChunkBytes.Load()); n > len(d.value)/2 {
				t.Errorf("fetched %d of %d bytes before the first write, want at most half", n, len(d.value))
			}
			d.Put([]byte("new"))
			<-time.After(time.Minute)
		})
		if err != nil || !bytes.Equal(got, d.value) {
			t.Errorf("GET = %d bytes, %v, want the original %d", len(got), err, len(d.value))
		}
	})
}

func TestDownloadRestartsIfValueIsCollectedBeforeFirstChunk(t *testing.T) {
	forEachDownloadRoute(t, func(t *testing.T, d *download) {
		want := []byte("\xffnew")
		var replaced atomic.Bool
		d.OnChunk = func(_ context.Context, v *tiers.View) error {
			if !replaced.Swap(true) { // the list of chunks is still readable
				d.Put(want)
			} else if isOld := len(v.Data) > 1000; isOld {
				return tiers.ErrNoNode
			}
			return nil
		}
		if status, got, err := d.get(func() {}); err != nil || !bytes.Equal(got, want) {
			t.Errorf("GET = %d, %.100q, %v, want %q", status, got, err, want)
		}
	})
}

func TestFailedDownloadIsVisibleToClient(t *testing.T) {
	forEachDownloadRoute(t, func(t *testing.T, d *download) {
		for name, fault := range map[string]func(context.Context, *tiers.View) error{
			"missing":     func(context.Context, *tiers.View) error { return tiers.ErrNoNode },
			"unavailable": func(context.Context, *tiers.View) error { return tiers.ErrUnavailable },
			"corrupt": func(_ context.Context, v *tiers.View) error {
				v.Data = v.Data[1:]
				return nil
			},
		} {
			d.OnChunk = nil
			if status, _, err := d.get(func() { d.OnChunk = fault }); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("GET with %s later chunks = %d, %v, want a truncated body", name, status, err)
			}
			if status, _, err := d.get(func() {}); status == http.StatusOK || err != nil {
				t.Errorf("GET with only %s chunks = %d, %v, want a complete error response", name, status, err)
			}
		}
	})
}
