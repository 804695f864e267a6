package discoveryhttp

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// FuzzRequest checks that a body is either rejected with a 4xx status or yields a valid instance.
func FuzzRequest(f *testing.F) {
	for _, body := range []string{"", "{}", "null", `{"address": "a:1"}`, `{"address": "[::1]:80", "weight": 0.5}`,
		`{"ports": {"a": 1}, "metadata": {"zone": "x", "weight": "-1"}, "zone": "b", "ttl": "1m"}`,
		`{"state": "draining", "why": "\u0000\n", "load": 1e300}`, `{"ready": [1], "since": {}, "by": 1}`, `{"a`, "\xff"} {
		f.Add("a:1", body)
	}
	f.Fuzz(func(t *testing.T, id, body string) {
		w := httptest.NewRecorder()
		q, err := readRequest(w, httptest.NewRequest(http.MethodPut, "/", strings.NewReader(body)))
		if err == nil {
			err = q.complete(id)
		}
		if err != nil {
			if httpjson.Error(w, err); w.Code/100 != 4 {
				t.Errorf("status for body %q = %d (%v), want 4xx", body, w.Code, err)
			}
			return
		}
		i := discovery.Instance{ID: id, Addr: q.Address}
		q.applyTo(&i)
		q.applyStateTo(&i)
		if discovery.CheckAddr(i.Addr) != nil || i.TTL < minTTL || i.TTL > maxTTL || i.Load < 0 ||
			len(i.Why) > maxBody {
			t.Errorf("instance for body %q = %+v, want all fields within their limits", body, i)
		}
	})
}

// oneConnListener accepts the connections that are sent to conns. A nil value closes it.
type oneConnListener struct {
	net.Listener
	conns chan net.Conn
}

func (l oneConnListener) Accept() (net.Conn, error) {
	if c := <-l.conns; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l oneConnListener) Close() error   { return nil }
func (l oneConnListener) Addr() net.Addr { return new(net.TCPAddr) }

func TestStalledRequestBodyTimesOut(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		l := oneConnListener{conns: make(chan net.Conn, 1)}
		l.conns <- theirs
		server := &http.Server{Handler: &route{new(Handler).put, servicejson.RegisterInput}}
		served := make(chan error)
		go func() { served <- server.Serve(l) }()
		go io.WriteString(ours, "PUT /v1/services/api/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{")
		began := time.Now()
		resp, err := http.ReadResponse(bufio.NewReader(ours), nil)
		if took := time.Since(began); err != nil || resp.StatusCode != http.StatusBadRequest ||
			took > maxPause {
			t.Errorf("response = %+v, %v after %v, want 400 within %v",
				resp, err, took, maxPause)
		} else if text, err := io.ReadAll(resp.Body); err != nil ||
			!strings.Contains(string(text), "read the request body") {
			t.Errorf("body = %s, %v, want a read error", text, err)
		}
		io.Copy(io.Discard, ours) // net/http lingers before it closes the connection
		l.conns <- nil
		<-served
		server.Close()
		ours.Close()
	})
}

// Earlier releases accepted and stored such a request.
func TestStoredRegistrationWithInvalidWeightIsRestored(t *testing.T) {
	for stored, want := range map[string]string{"0": "0.001", "abc": "1", "": "1", "5": "5"} {
		q := &request{ID: "a:1", Metadata: metadata{servicejson.MetaWeight: stored}}
		file := append(encodeLine(lease{}, leaseSize), encodeLine(record{Service: "api", Request: q}, 0)...)
		r, err := decodeRecord(file, timestamp{})
		if err != nil {
			t.Fatal(err)
		}
		var i discovery.Instance
		r.Request.applyTo(&i)
		if got := i.Meta[servicejson.MetaWeight]; got != want {
			t.Errorf("restored weight for %q = %q, want %s", stored, got, want)
		}
	}
}

func TestRequestReplacesMirroredFields(t *testing.T) {
	apply := func(body string) discovery.Instance {
		q, err := readRequest(httptest.NewRecorder(),
			httptest.NewRequest(http.MethodPut, "/", strings.NewReader(body)))
		if err == nil {
			err = q.complete("a:1")
		}
		if err != nil {
			t.Fatalf("request %s = %v, want success", body, err)
		}
		i := discovery.Instance{Weight: 7, Zone: "b", Version: "2"}
		q.applyTo(&i)
		return i
	}
	if i := apply(`{}`); i.Weight != 1 || i.Zone != "" || i.Version != "" {
		t.Errorf("instance after an empty request = %+v, want the defaults", i)
	}
	if i := apply(`{"metadata": {"weight": 0.5}}`); i.Meta[servicejson.MetaWeight] != "0.5" {
		t.Errorf("metadata for a numeric weight = %v, want weight 0.5", i.Meta)
	}
}
