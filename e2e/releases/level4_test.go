//go:build foreign && linux

package releases

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// This file records and checks the stored features of release 0.5.0, which has feature level 4.

func hasLevel4(f *fixture) bool { return f.level4 }

func lockRequest(dir string) jute.NodeOp {
	return zktest.Create(dir+"/lock-", "", zktest.Ephemeral|zktest.Sequential)
}

// returnedDirs returns the directories that have moved from the eventual tier to a strong route.
// The parent of the first is strong, and that of the second is eventual.
func returnedDirs(part string) []string {
	return []string{"/returned-" + part, "/services/returned-" + part}
}

// useMovesToStrongRoutes moves every kind of znode out of the eventual tier.
func (r *recorder) useMovesToStrongRoutes(part string) {
	dirs := returnedDirs(part)
	r.run("routes set %s=eventual --yes", dirs[0])
	r.reconnect()
	r.main.Must(persistent(dirs[1], ""))
	for _, dir := range dirs {
		r.main.Must(persistent(dir+"/value", "first"),
			zktest.Set(dir+"/value", "second"), persistent(dir+"/acl", "private", joe),
			ephemeral(dir+"/ephemeral", ""), sequential(dir+"/seq-"),
			zktest.CreateTTL(dir+"/ttl", decades), zktest.CreateContainer(dir+"/container"),
			persistent(dir+"/container/kid", ""))
	}
	r.run("routes set %s=strong %s=strong --yes --move", dirs[0], dirs[1])
	r.reconnect()
	for _, dir := range dirs {
		r.main.Must(persistent(dir+"/after", "written after the move"))
	}
}

// checkMovesToStrongRoutes checks that the moved directories accept requests that eventual routes
// refuse, and that their sequence numbers continue.
func (w *workspace) checkMovesToStrongRoutes(part string) {
	c := zktest.Connect(w.t, w.target.ZK)
	for _, dir := range returnedDirs(part) {
		c.Must(lockRequest(dir))
		created := c.Must(sequential(dir + "/seq-"))[0].String()
		for path := range w.want.Znodes {
			if strings.HasPrefix(path, dir+"/seq-") && created <= path {
				w.t.Errorf("sequential create = %s, want a name after the moved %s", created, path)
			}
		}
	}
}

// useAllowLocks leaves a lock held on an eventual route.
func (r *recorder) useAllowLocks(part string) {
	dir := "/unsafe-" + part
	r.run("routes set %s=eventual,allow-locks --yes", dir)
	r.reconnect()
	r.main.Must(lockRequest(dir))
}

// checkAllowLocks checks that only the routes with the option accept locks. It needs several
// members, because a single member accepts locks on every route.
func (w *workspace) checkAllowLocks() {
	c := zktest.Connect(w.t, w.target.ZK)
	for _, part := range parts {
		c.Must(lockRequest("/unsafe-" + part))
		if code := c.Try(lockRequest("/moved-" + part)); code != jute.CodeUnimplemented {
			w.t.Errorf("lock request below /moved-%s = %v, want Unimplemented", part, code)
		}
	}
}

// useAutoCreate writes a znode in each tier together with two missing ancestors, whose ACLs are
// derived. The comparison of the trees checks the result.
func (r *recorder) useAutoCreate(part string) {
	for _, prefix := range tierPrefixes {
		dir := prefix + "/parents-" + part
		r.main.Must(persistent(dir, "", joe, zktest.ACL(5, "world", "anyone"))) // read and create
		r.run("set %s/a/b/c value", dir)
		if prefix == "/services" {
			continue // The eventual tier has no log entries.
		}
		r.main.MustCall(jute.OpSync, jute.AppendString(nil, dir))
		stats := r.main.Read(jute.OpExists, dir+"/a", dir+"/a/b/c")
		if top, leaf := r.main.Stat(stats[0]).Czxid, r.main.Stat(stats[1]).Czxid; top != leaf {
			r.t.Fatalf("czxid of %s/a = %#x, want that of its descendant, %#x", dir, top, leaf)
		}
	}
}

// useACLInheritance creates znodes with the open ACL below protected parents: with the setting as
// the previous part left it, with the setting off, and with it on. It leaves the setting on.
func (r *recorder) useACLInheritance(part string) {
	create := func(name string) {
		for _, prefix := range tierPrefixes {
			path := prefix + "/inherited-" + part + "/" + name
			r.main.Must(persistent(path, ""), persistent(path+"/value", name))
		}
	}
	for _, prefix := range tierPrefixes {
		r.main.Must(persistent(prefix+"/inherited-"+part, "", joe, ann))
	}
	create("unchanged")
	// These are the writes of "strata acl inherit", which needs a super user's certificate.
	if r.main.Exists(aclinherit.Path) {
		r.main.Must(zktest.Delete(aclinherit.Path))
	}
	create("off")
	r.main.Must(persistent(aclinherit.Path, ""))
	create("on")
	r.ask("acl inherit -o json")
}

// checkACLInheritance checks that new znodes still inherit their parents' ACLs.
func (w *workspace) checkACLInheritance(part string) {
	c := zktest.Connect(w.t, w.target.ZK).Auth("digest", "joe:secret")
	for _, prefix := range tierPrefixes {
		path := prefix + "/inherited-" + part + "/new"
		c.Must(persistent(path, "value"))
		got, want := c.Read(jute.OpGetACL, path)[0].ACLs(), []jute.ACL{joe, ann}
		if !slices.Equal(got, want) {
			w.t.Errorf("ACL of %s = %v, want %v", path, got, want)
		}
	}
}

// revokedDir has the first of two certificates that were issued for a revoked name.
const revokedDir = "ca/retired-first"

func (r *recorder) recordRevokedName() {
	const issue = "ca --dir ca --agent retired --years 90"
	r.run(issue)
	check(r.t, os.Rename(r.path("ca/retired"), r.path("retired-first")))
	r.run(issue)
	r.run("ca --dir ca --revoke retired")
	check(r.t, os.Rename(r.path("retired-first"), r.path(revokedDir)))
}

func (w *workspace) checkRevokedName() {
	r := w.try("get /config/app --member-tls-cert " + revokedDir + "/cert.pem")
	if r.err == nil || !strings.Contains(r.stderr, "rejected") {
		w.t.Errorf("strata get with a revoked certificate = %q, %v, want a rejection", r.stdout, r.err)
	}
}

// The agent with the directory registrarDir has stored an HTTP registration.
const (
	registrarDir      = "registrar"
	registeredService = "/services/registered"
	registeredURL     = "/v1/services/registered/i1"
)

// recordHTTPRegistration registers an instance at an agent, and stops that agent. It then waits
// until the cluster has dropped the instance, so that only the agent's directory has it.
func (r *recorder) recordHTTPRegistration() {
	r.main.Must(persistent(registeredService, ""))
	r.registerAndStop(r.awaitReady(r.startServer("registrar", "agent", "--dir", registrarDir)), r.main)
	r.target = r.members[0]
}

// registerAndStop registers an instance at s, stops s, and waits until observer sees the deletion.
func (r *recorder) registerAndStop(s *launch.Server, observer *zktest.Client) {
	_, err := s.Request(http.MethodPut, registeredURL, "",
		strings.Replace(instanceJSON, `"30s"`, `"1h"`, 1))
	check(r.t, err)
	r.stopRegistrar(s, observer, registeredService+"/i1")
}

// stopRegistrar stops s once observer sees the instance at path, and waits for its deletion.
func (r *recorder) stopRegistrar(s *launch.Server, observer *zktest.Client, path string) {
	r.until(path+" is registered", func() bool { return observer.Exists(path) })
	r.stop(s)
	r.until(path+" is deleted", func() bool { return !observer.Exists(path) })
}

// redateRegistration makes a stored registration appear to have been renewed just before a reboot.
// A TTL is at most a day, so the registration has otherwise expired. The first line of its file is
// a CRC-32, a space and a JSON object with the time of the renewal.
func (w *workspace) redateRegistration(dir string) {
	files, err := filepath.Glob(w.path(dir + "/registrations/*.instance"))
	if err != nil || len(files) != 1 {
		w.t.Fatalf("stored registrations = %q, %v, want one", files, err)
	}
	content, err := os.ReadFile(files[0])
	check(w.t, err)
	line, rest, _ := bytes.Cut(content, []byte("\n"))
	_, text, _ := bytes.Cut(line, []byte(" "))
	var lease map[string]json.RawMessage
	check(w.t, json.Unmarshal(text, &lease))
	lease["written"] = fmt.Appendf(nil, `{"wall":%d}`, time.Now().UnixNano())
	text, err = json.Marshal(lease)
	check(w.t, err)
	redated := fmt.Sprintf("%08x %s", crc32.ChecksumIEEE(text), text)
	check(w.t, os.WriteFile(files[0], fmt.Appendf(nil, "%-*s\n%s", len(line), redated, rest), 0o600))
}

func TestAgentRestoresHTTPRegistrationOfEarlierReleases(t *testing.T) {
	forEachFixture(t, hasLevel4, func(t *testing.T, w *workspace) {
		w.redateRegistration(registrarDir)
		member := w.startCluster()[0]
		w.awaitReady(w.startServer("registrar", "agent", "--dir", registrarDir))
		w.awaitHTTPRegistration(member)
	})
}

// awaitHTTPRegistration waits until member lists the instance of registerAndStop.
func (w *workspace) awaitHTTPRegistration(member *launch.Server) {
	w.t.Helper()
	w.awaitInstance(member, registeredURL, strings.Replace(instanceJSON, `"30s"`, `"1h0m0s"`, 1))
}

// awaitInstance waits until the instance at url passes, and has the fields of a JSON object.
func (w *workspace) awaitInstance(member *launch.Server, url, fields string) {
	w.t.Helper()
	want, err := decodeJSON(fields)
	check(w.t, err)
	want[0].(map[string]any)["state"] = "passing"
	polltest.UntilNoError(w.t, member.String()+" serves "+url, pollInterval, waitTimeout, func() error {
		body, err := member.Get(url)
		if err != nil {
			return err
		}
		got, err := decodeJSON(body)
		if err != nil {
			return err
		}
		return asError(diff("instance", got, want))
	})
}
