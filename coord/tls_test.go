package coord

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
)

const year = 365 * 24 * time.Hour

// tlsFiles issues a certificate and writes it, its key and the CA certificate to files.
func tlsFiles(t *testing.T, ca *certs.Authority, h certs.Holder, lifetime time.Duration) TLS {
	t.Helper()
	c, err := ca.Issue(h, lifetime)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}),
			0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	return TLS{Cert: write("cert.pem", "CERTIFICATE", c.Certificate[0]),
		Key: write("key.pem", "PRIVATE KEY", key), CA: write("ca.pem", "CERTIFICATE", ca.Cert.Raw)}
}

func newCA(t *testing.T) *certs.Authority {
	t.Helper()
	ca, err := certs.NewAuthority("test", year)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// rollingMembers holds the members of a cluster during a rolling restart.
type rollingMembers struct {
	mu    sync.Mutex
	nodes []*Node // guarded by mu; an element is nil while that member restarts
}

func (r *rollingMembers) get(i int) *Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodes[i%len(r.nodes)]
}

func (r *rollingMembers) set(i int, n *Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nodes[i] = n
}

const rollingTimeout = 10 * time.Second

// session opens a session at a member and creates an ephemeral znode in it.
func (r *rollingMembers) session(t *testing.T, at int, path string) tiers.Lease {
	t.Helper()
	l, err := r.get(at).Sessions().Open(t.Context(), rollingTimeout, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	do(t, r.get(at).Tier(), l.ID, create(path, tiers.Ephemeral))
	return l
}

// use writes in a session until ctx is done, and fails over when its member stops. It returns the
// number of successful writes.
func (r *rollingMembers) use(
	ctx context.Context, t *testing.T, l tiers.Lease, at int, path string,
) (written int) {
	for last := time.Now(); ctx.Err() == nil; <-time.After(20 * time.Millisecond) {
		if n := r.get(at); n != nil {
			n.Sessions().Touch(l.ID)
			_, err := tiers.Do(ctx, n.Tier(), tiers.Txn{Session: l.ID,
				Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path, Version: -1}}})
			switch {
			case err == nil:
				written, last = written+1, time.Now()
				continue
			case errors.Is(err, tiers.ErrNoNode), errors.Is(err, tiers.ErrSessionExpired):
				t.Errorf("write to %s = %v, want the session to survive", path, err)
				return written
			}
		}
		for at++; r.get(at) == nil; at++ {
		}
		if _, err := r.get(at).Sessions().Attach(ctx, l.ID, l.Password[:], rollingTimeout,
			func(error) {}); errors.Is(err, tiers.ErrSessionExpired) ||
			time.Since(last) > rollingTimeout {
			t.Errorf("%s: no write for %v: %v", path, time.Since(last), err)
			return written
		}
	}
	return written
}

// Two rolling restarts under load move a cluster from a shared key to TLS. No session is lost, and
// afterwards a member without a certificate cannot join.
func TestRollingRestartEnablesTLS(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	withNetwork(t, 5, func(t *testing.T, w *testNetwork) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		key, ca := keyFile(t, NewKey()), newCA(t)
		names := []string{"one", "two", "three"}
		var dirs [3]string
		var files [3]TLS
		for i, name := range names {
			dirs[i], files[i] = t.TempDir(), tlsFiles(t, ca, certs.Holder{Name: name, Member: true},
				year)
		}
		start := func(i int, files TLS) *Node {
			return w.open(Config{Name: names[i], Dir: dirs[i], Join: join, BootstrapExpect: 3,
				KeyFile: key, TLS: files, Logger: testLogger(names[i])}, join[i][:8])
		}
		r := &rollingMembers{}
		for i := range names {
			r.nodes = append(r.nodes, start(i, TLS{}))
		}
		ready(t, r.nodes...)
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		for i, name := range names {
			l := r.session(t, i, "/"+name)
			work.Go(func() {
				if n := r.use(ctx, t, l, i, "/"+name); n < 100 {
					t.Errorf("%s: %d writes, want at least 100", name, n)
				}
			})
		}
		secured := func() (n int) {
			for i := range names {
				for _, to := range join {
					c, err := r.get(i).member().port.Dial(t.Context(), peernet.Hello, to)
					if err != nil {
						t.Errorf("dial from %s to %s: %v", names[i], to, err)
						continue
					}
					if peernet.PeerCertificate(c) != nil {
						n++
					}
					c.Close()
				}
			}
			return n
		}
		for _, optional := range []bool{true, false} {
			for i := range names {
				n := r.get(i)
				r.set(i, nil)
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
				files := files[i]
				files.Optional = optional
				n = start(i, files)
				ready(t, n)
				r.set(i, n)
				if got := secured(); optional && got != (i+1)*(i+1) || !optional && got != 9 {
					t.Errorf("optional=%v, after restarting %s: %d connections use TLS, want one per pair of TLS members",
						optional, names[i], got)
				}
				<-time.After(time.Second)
				for _, m := range r.get(i + 1).Status().Members {
					want := map[bool]string{true: "", false: "optional"}[optional]
					if slices.Index(names, m.Name) <= i {
						want = files.mode()
					}
					if m.TLS != want {
						t.Errorf("after restarting %s: TLS mode of %s = %q, want %q",
							names[i], m.Name, m.TLS, want)
					}
				}
			}
		}
		stop()
		work.Wait()

		late := w.open(Config{Name: "four", Dir: t.TempDir(), Join: join, KeyFile: key,
			Logger: testLogger("four")}, "10.0.0.4")
		<-time.After(10 * time.Second)
		if late.ReadyErr() == nil {
			t.Error("ReadyErr() of a member without a certificate = nil, want an error")
		}
		cause := strings.Join(late.member().greeter.Notices.List(true), "\n")
		if !strings.Contains(cause,
			"certificate") {
			t.Errorf("notices = %s, want one about the certificate", cause)
		}
	})
}

func TestCheckTLSExplainsInvalidCertificateFiles(t *testing.T) {
	ca, other := newCA(t), newCA(t)
	member := certs.Holder{Name: "one", Member: true}
	good, foreign := tlsFiles(t, ca, member, year), tlsFiles(t, other, member, year)
	for _, c := range []struct {
		change func(*TLS)
		want   string
	}{
		{func(*TLS) {}, ""},
		{func(f *TLS) { f.Key = "" }, "must be set together"},
		{func(f *TLS) { f.CA = foreign.CA }, good.Cert + " is not signed by the CA in " + foreign.CA},
		{func(f *TLS) { f.Key = foreign.Key }, foreign.Key + " are not a matching certificate and key"},
		{func(f *TLS) { f.Cert = f.Key }, "are not a matching certificate and key"},
		{func(f *TLS) { f.CA = f.Key }, "contains no PEM certificate"},
		{func(f *TLS) { f.Cert = "nowhere" }, "nowhere"},
		{func(f *TLS) { *f = tlsFiles(t, ca, certs.Holder{Name: "web"}, year) }, "is an agent certificate"},
		{func(f *TLS) { *f = tlsFiles(t, ca, member, -time.Minute) }, "expired on"},
		{func(f *TLS) {
			if err := os.Chmod(f.Key, 0o644); err != nil {
				t.Fatal(err)
			}
		}, "chmod 600 " + good.Key},
	} {
		if platform.Windows && strings.HasPrefix(c.want, "chmod") {
			continue // there are no Unix file permissions
		}
		f := good
		c.change(&f)
		err := CheckTLS(f)
		if c.want == "" && err != nil || c.want != "" && (err == nil ||
			!strings.Contains(err.Error(), c.want)) {
			t.Errorf("CheckTLS = %v, want %q", err, c.want)
		}
	}
}
