//go:build foreign && linux

package releases

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
)

// This file records and checks the stored features of release 0.12.0, which has feature level 8.

func hasLevel8(f *fixture) bool { return f.level8 }

// expiringValue returns the path of a value whose TTL was replaced over HTTP. checkReplacedTTLs
// checks that TTL.
func expiringValue(part string) string { return "/config/" + part + "/expiring" }

func (r *recorder) useExpiringValue(part string) {
	for _, ttl := range []time.Duration{20 * time.Second, decades} {
		target := fmt.Sprintf("/v1/config/value?path=%s&ttl=%v", expiringValue(part), ttl)
		_, err := r.members[0].Request(http.MethodPut, target, "", "for "+ttl.String())
		check(r.t, err)
	}
	r.ask("config log %s -o json", expiringValue(part))
}

// storedLock is a lock that is held over HTTP. Its session outlasts the recording and the tests.
type storedLock struct {
	Handle string `json:"handle"`
	Token  int64  `json:"token"`
	Znode  string `json:"znode"`
}

func holderURL(path string) string { return "/v1/locks/holder?path=" + path }

// send renews or releases the lock at path.
func (l storedLock) send(s *launch.Server, method, path string) (string, error) {
	return s.RequestWithHeader(method, holderURL(path), http.Header{"Strata-Handle": {l.Handle}}, "")
}

// parseLock returns the handle and the token in the response to a request that must succeed.
func (w *workspace) parseLock(response string, err error) (held storedLock) {
	w.t.Helper()
	check(w.t, err)
	check(w.t, json.Unmarshal([]byte(response), &held))
	return held
}

func (r *recorder) useHTTPLock(part string) {
	path := "/locks/http-" + part
	r.main.Must(persistent(path, "")) // an implicit parent would not outlast a restore
	held := r.parseLock(r.members[0].Request(http.MethodPost, holderURL(path)+"&ttl=1h", "", "holder"))
	held.Znode = r.main.Children(path)[0]
	r.want.HTTPLocks[path] = held
}

// checkHTTPLocks checks that every member renews the stored locks, and keeps their fencing tokens.
func (w *workspace) checkHTTPLocks(when string, members []*launch.Server) {
	for path, held := range w.want.HTTPLocks {
		for _, member := range members {
			if got := w.parseLock(held.send(member, http.MethodPut, path)).Token; got != held.Token {
				w.t.Errorf("%s: token of %s after a renewal at %s = %d, want %d",
					when, path, member, got, held.Token)
			}
		}
	}
}

// checkHTTPLockHandover checks that a stored lock excludes others until its handle releases it.
func (w *workspace) checkHTTPLockHandover() {
	for path, held := range w.want.HTTPLocks {
		_, err := w.target.Request(http.MethodPost, holderURL(path)+"&wait=0s", "", "")
		if err == nil || !strings.Contains(err.Error(), "409 Conflict") {
			w.t.Errorf("acquisition of the held lock %s = %v, want status 409", path, err)
		}

		_, err = held.send(w.target, http.MethodDelete, path)
		check(w.t, err)
		next := w.parseLock(w.target.Request(http.MethodPost, holderURL(path), "", ""))
		if next.Token <= held.Token {
			w.t.Errorf("token of the next holder of %s = %d, want more than %d", path, next.Token, held.Token)
		}
	}
}

// These are the names of contenders, without their sequence numbers.
const (
	curatorMutex = "_c_0d0e7b52-6f3a-4c1d-9e58-2b7c41a9f603-lock-"
	curatorLatch = "_c_0d0e7b52-6f3a-4c1d-9e58-2b7c41a9f603-latch-"
	strataMutex  = "_c_0d0e7b52-6f3a-8c1d-9e58-2b7c41a9f603-lock-" // with lock.CuratorNames
	kazooMutex   = "0d0e7b526f3a4c1d9e582b7c41a9f603__lock__"
)

// curatorLevel is the feature level from which Curator's misordered requests are refused.
const curatorLevel = 8

func contender(dir, name string) jute.NodeOp {
	return zktest.Create(dir+"/"+name, "", zktest.Ephemeral|zktest.Sequential)
}

// curatorCases has the results of Curator's requests behind each kind of holder.
var curatorCases = []struct {
	name         string // of the lock, which is /locks/NAME-PART
	holder       string // empty for the lock of useHTTPLock
	mutex, latch jute.Code
}{
	{"curator", curatorMutex, jute.CodeOK, jute.CodeOK},
	{"shared", strataMutex, jute.CodeOK, jute.CodeBadArguments},
	{"kazoo", kazooMutex, jute.CodeBadArguments, jute.CodeBadArguments},
	{"http", "", jute.CodeBadArguments, jute.CodeBadArguments},
}

// useCuratorRequests logs admitted and refused requests. The comparison of the trees checks that a
// replay refuses the same ones. It must run after useHTTPLock.
func (r *recorder) useCuratorRequests(part string) {
	for _, lock := range curatorCases {
		if dir := "/locks/" + lock.name + "-" + part; lock.holder != "" {
			r.main.Must(persistent(dir, ""), contender(dir, lock.holder))
		}
	}
	r.sendCuratorRequests(r.main, part)
}

// checkCuratorRequests checks that the stored contenders still decide which requests are refused.
// It changes the cluster.
func (w *workspace) checkCuratorRequests() {
	for _, part := range parts {
		w.sendCuratorRequests(zktest.Connect(w.t, w.target.ZK), part)
	}
}

func (w *workspace) sendCuratorRequests(c *zktest.Client, part string) {
	for _, lock := range curatorCases {
		dir := "/locks/" + lock.name + "-" + part
		for name, want := range map[string]jute.Code{curatorMutex: lock.mutex, curatorLatch: lock.latch} {
			if got := c.Try(contender(dir, name)); got != want {
				w.t.Errorf("create %s/%s = %v, want %v", dir, name, got, want)
			}
		}
	}
}
