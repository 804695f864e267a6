package server

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// servedInstance is an instance with Role Auto and its server.
type servedInstance struct {
	*coord.Node
	srv  *Server
	host string
}

// startServedFleet starts four instances whose admin users are named after their roles. It returns
// the voters first. The caller must call stop.
func startServedFleet(t *testing.T, network *simnet.Net) (all []servedInstance, stop func()) {
	t.Cleanup(func() { <-time.After(time.Minute) }) // memberlist does not wait for its last probe
	users := writeRoleUsers(t)
	for i := range 4 {
		host := fmt.Sprintf("10.0.0.%d", i+1)
		node, err := coord.Open(t.Context(), coord.Config{
			Role: coord.Auto, Dir: t.TempDir(), Bind: host + ":7400", Network: network.Host(host),
			Join: []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"},
		})
		mustDo(t, "open an instance", err)
		srv, err := Start(t.Context(), node, Config{Admin: AdminConfig{UsersFile: users}})
		mustDo(t, "start a server", err)
		all = append(all, servedInstance{node, srv, host})
	}
	stop = func() {
		var stops sync.WaitGroup
		for _, x := range all {
			stops.Go(func() {
				x.srv.Close()
				x.Abort()
			})
		}
		stops.Wait()
	}
	polltest.Until(t, "the fleet is ready", 100*time.Millisecond, time.Minute, func() bool {
		return !slices.ContainsFunc(all, func(x servedInstance) bool { return x.DeployErr() != nil })
	})
	i := slices.IndexFunc(all, func(x servedInstance) bool { return x.Status().Role == coord.Agent })
	all[i], all[3] = all[3], all[i]
	return all, stop
}

// expect checks that the response to a user's request, formatted as "STATUS BODY", matches pattern.
func (x servedInstance) expect(t *testing.T, user, method, target, pattern string) {
	t.Helper()
	if got := x.request(t, user, method, target); !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		t.Errorf("%s %s as %s at a %s = %s, want %s", method, target, user, x.Status().Role, got, pattern)
	}
}

// request returns the status and the body of a response, separated by a space.
func (x servedInstance) request(t *testing.T, user, method, target string) string {
	local := context.WithValue(t.Context(), http.LocalAddrContextKey, new(net.UnixAddr))
	r, w := httptest.NewRequestWithContext(local, method, "http://localhost"+target, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+tokenPrefix+user)
	r.Header.Set("Strata-Confirm", filepath.Base(r.URL.Path))
	x.srv.AdminHandler().ServeHTTP(w, r)
	return fmt.Sprintf("%d %s", w.Code, w.Body)
}

func TestInstanceWithoutVoteServesSameAdminRequestsAsVoter(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		network := simnet.New(1)
		all, stop := startServedFleet(t, network)
		defer stop()
		voter, other := all[0], all[3]
		for _, path := range []string{"/billing/job", "/private/job"} {
			_, err := lock.New(other, path).Acquire(t.Context())
			mustDo(t, "acquire "+path, err)
		}
		_, err := tiers.Do(t.Context(), other.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/private", Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}},
		}}})
		mustDo(t, "restrict /private", err)

		for i, x := range []servedInstance{other, voter} {
			const recent = `"since": "2000-`
			set := fmt.Sprintf("/v1/routes?set=/r%d=readonly,history=7", i)
			for _, c := range [][4]string{
				{"read", "GET", "/v1/members", `^200(.*"role": "voter"){3}`},
				{"read", "POST", set, `^403`},
				{"change", "POST", set, `^200.*` + recent},
				{"read", "GET", "/v1/routes", fmt.Sprintf(`^200.*"/r%d",[^}]*"history": 7.*%s`, i, recent)},
				{"read", "GET", "/v1/verify", `^403`},
				{"change", "GET", "/v1/verify", `^200(.*"majority": true){3}`},
				{"read", "GET", "/v1/upgrade", `^200.*"level": [1-9]`},
				{"read", "POST", "/v1/upgrade", `^403`},
				{"change", "POST", "/v1/upgrade", `^200`},
				{"read", "GET", "/v1/locks", `^200.*"/billing/job".*"count":1\b.*"hidden":1`},
				{"read", "GET", "/v1/locks?like=private", `^200.*"count":0`},
				{"change", "GET", "/v1/locks?like=private", `^200.*"/private/job".*"count":1\b`},
				{"nobody", "GET", "/v1/members", `^401`},
			} {
				x.expect(t, c[0], c[1], c[2], c[3])
			}
		}
		other.expect(t, "read", "GET", "/v1/status", `"instance": "`+other.Name())
		conn, err := network.Host("10.0.1.1").Dial(t.Context(), other.host+":7400")
		mustDo(t, "dial the instance", err)
		defer conn.Close()
		if at, err := peernet.LocateAdmin(t.Context(), conn); err != nil || at.Member != other.Name() {
			t.Errorf("LocateAdmin = %+v, %v; want the name %s", at, err, other.Name())
		}

		// Voters without a server cannot search.
		for _, x := range all[:3] {
			mustDo(t, "close a server", x.srv.Close())
		}
		other.expect(t, "read", "GET", "/v1/locks", `^200.*only the locks under /locks`)
		other.expect(t, "read", "GET", "/v1/members", `^200`)

		for _, x := range all[:3] {
			network.Down(x.host)
		}
		<-time.After(30 * time.Second)
		for _, path := range []string{"/v1/status", "/v1/members", "/v1/routes", "/v1/upgrade"} {
			other.expect(t, "read", "GET", path, `waiting for voters .*`+voter.Name()+`.*#recover-a-fleet`)
		}
	})
}

func TestInstanceWithoutVoteReportsRestoreAndItsLockHolders(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		all, stop := startServedFleet(t, simnet.New(1))
		defer stop()
		voter, other := all[0], all[3]
		_, err := lock.New(voter, "/locks/job").Acquire(t.Context())
		mustDo(t, "acquire a lock", err)
		if holders, err := other.LockHolders(t.Context()); len(holders) != 1 {
			t.Errorf("LockHolders = %v, %v, want one session", holders, err)
		}
		var backup bytes.Buffer
		_, err = voter.Backup(t.Context(), &backup, false)
		mustDo(t, "take a backup", err)
		var restore sync.WaitGroup
		defer restore.Wait()
		restore.Go(func() {
			if _, err := voter.Restore(t.Context(), &backup); err != nil {
				t.Errorf("Restore = %v, want nil", err)
			}
		})
		<-time.After(5 * time.Second) // half of the holder's lease
		other.expect(t, "read", "GET", "/v1/status", `"unfinished":[^]]*blocks new locks`)
	})
}
