//go:build foreign && linux

package releases

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// This file records and checks the stored features of release 0.6.0, which has feature level 5.

func hasLevel5(f *fixture) bool { return f.level5 }

// useSubtreeRestore deletes a directory of sequential znodes, and restores it. The restore raises
// the directory's sequence counter above that of a znode that only the deleted directory had.
func (r *recorder) useSubtreeRestore(part string) {
	dir := "/undone-" + part
	r.main.Must(persistent(dir, ""), sequential(dir+"/item-"), sequential(dir+"/item-"))
	r.run("backup %s.strata", part)
	r.main.Must(sequential(dir + "/item-"))
	r.run("rm -r %s", dir)
	r.run("restore %s.strata --path %s", part, dir)
}

func (w *workspace) checkSubtreeRestore(part string) {
	prefix := "/undone-" + part + "/item-"
	created := zktest.Connect(w.t, w.target.ZK).Must(sequential(prefix))[0].String()
	if issued := prefix + "0000000002"; created <= issued {
		w.t.Errorf("sequential create = %s, want a name after %s", created, issued)
	}
}

// useEndedSession ends a session whose lease lasts an hour, so its ephemeral znode remains.
func (r *recorder) useEndedSession(part string) {
	path := "/ended-" + part
	c := zktest.Open(r.t, r.members[0].ZK, zkclient.Session{Timeout: time.Hour})
	c.Must(ephemeral(path, ""))
	session := c.Session()
	r.run("sessions end %#x --no-wait", session.ID)
	r.want.Ended = append(r.want.Ended, storedSession{session.ID, session.Password, []string{path}})
}

// checkEndedSessions checks that no member resumes a session that an administrator has ended.
func (w *workspace) checkEndedSessions(when string, members []*launch.Server) {
	for _, stored := range w.want.Ended {
		for _, member := range members {
			c, err := zktest.Dial(w.t, member.ZK, stored.credentials())
			if err == nil && c.Session().ID == stored.ID {
				w.t.Errorf("%s: %s resumed the ended session %#x", when, member, stored.ID)
			}
		}
	}
}

// useGrantedContainer leaves an empty container that only its grant protects from the cleanup.
func (r *recorder) useGrantedContainer(part string) {
	dir := "/granted-" + part
	r.main.Must(zktest.CreateContainer(dir))
	r.run("acl grant ip:192.0.2.0/24:r %s", dir)
	r.main.Must(persistent(dir+"/kid", ""), zktest.Delete(dir+"/kid"))
}

// securedDir is the directory of an agent that first started with --tls-dir.
const securedDir = "secured"

func (r *recorder) recordSecuredAgent() {
	r.stop(r.awaitReady(r.startServer(securedDir, "agent", "--dir", securedDir, "--tls-dir", "ca/web")))
	r.target = r.members[0]
}

func TestAgentOfEarlierReleasesStillRequiresLocalToken(t *testing.T) {
	forEachFixture(t, hasLevel5, func(t *testing.T, w *workspace) {
		w.startCluster()
		w.expectCredentialRequired(w.awaitReady(w.startServer(securedDir, "agent", "--dir", securedDir)))
	})
}

func (w *workspace) expectCredentialRequired(s *launch.Server) {
	w.t.Helper()
	response, err := http.Get("http://" + s.Admin + "/v1/status") // s.Get would find the token
	check(w.t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusUnauthorized {
		w.t.Errorf("local request without a credential = %s, want status 401", response.Status)
	}
}

// These directories replace the cluster in autoDir. No instance has opened them yet.
const (
	recoveredDir = "auto-recovered" // by "strata recover"; instance.json has the lineage
	reseededDir  = "auto-restored"  // by an offline restore; strata.json has the lineage
)

func (r *recorder) recordOfflineRestore(ctx context.Context, node *coord.Node) {
	var backup bytes.Buffer
	_, err := node.Backup(ctx, &backup, false)
	check(r.t, err)
	r.run("restore %s --data-dir %s --name restored --bind %s",
		r.write("auto.strata", backup.String()), reseededDir, r.want.AutoAddress)
}

// recordRecovery must run after the instance in autoDir has stopped.
func (r *recorder) recordRecovery() {
	check(r.t, os.CopyFS(r.path(recoveredDir), os.DirFS(r.path(autoDir))))
	r.run("recover --data-dir %s --yes", recoveredDir)
}

// instanceFile has the fields of instance.json by which a fleet's other instances recognize the
// successor of their cluster.
type instanceFile struct {
	Cluster string
	Lineage struct{ Ancestors []string }
}

func (w *workspace) readInstanceFile(dir string) (file instanceFile) {
	w.t.Helper()
	check(w.t, json.Unmarshal([]byte(w.read(filepath.Join(dir, "instance.json"))), &file))
	return file
}

func TestAutoRoleNodeKeepsLineageOfEarlierReleases(t *testing.T) {
	forEachFixture(t, hasLevel5, func(t *testing.T, w *workspace) {
		want := []string{w.readInstanceFile(autoDir).Cluster}
		for _, dir := range []string{recoveredDir, reseededDir} {
			node, ctx := w.openAutoRole(dir, freeAddr(t))
			w.checkAutoRolePaths(ctx, node)
			if got := w.readInstanceFile(dir).Lineage.Ancestors; !slices.Equal(got, want) {
				t.Errorf("ancestors of %s = %q, want %q", dir, got, want)
			}
		}
	})
}
