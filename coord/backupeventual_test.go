package coord

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

func awaitRestoredValue(t *testing.T, n *Node, path, want string) {
	t.Helper()
	until(t, fmt.Sprintf("%s has the value %q", path, want), func() bool {
		v, err := n.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		return err == nil && string(v.Data) == want
	})
}

func TestRestoreReturnsEventualZnodesAndKeepsRegistrations(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		ready(t, ns...)
		n := ns[0]
		for _, path := range []string{"/services/deleted", "/services/changed", "/services/taken"} {
			putValue(t, n, path, "saved")
		}
		service, holder := newSession(t, n), newSession(t, n)
		register := func(path string) {
			op := createOp(path, "live")
			op.Mode = tiers.Ephemeral
			do(t, n.Tier(), service.ID(), op)
		}
		register("/services/changed/instance")
		do(t, n.Tier(), holder.ID(), create("/held", tiers.Ephemeral))
		raw := backup(t, n)
		do(t, n.Tier(), 0, deleteOp("/services/deleted"))
		do(t, n.Tier(), 0, deleteOp("/services/taken"))
		register("/services/taken")
		putValue(t, n, "/services/changed", "live")
		putValue(t, n, "/services/newer", "live")

		done, err := ns[1].Restore(t.Context(), bytes.NewReader(raw))
		failOnError(t, err)
		if !strings.HasPrefix(done.Backup.Omitted, "1 znodes") {
			t.Errorf("omitted = %q, want the znode that is now ephemeral", done.Backup.Omitted)
		}
		time.Sleep(time.Minute) // longer than the session timeout
		if holder.Context().Err() == nil {
			t.Error("the session of a lock holder survived the restore")
		}
		register("/services/later")
		for _, n := range ns {
			for name, want := range map[string]string{
				"deleted": "saved", "changed": "saved",
				"changed/instance": "live", "taken": "live", "newer": "live",
			} {
				awaitRestoredValue(t, n, "/services/"+name, want)
			}
		}
	})
}

func TestBackupRestoresManyEventualZnodes(t *testing.T) {
	t.Parallel()
	count := longtest.PickQuick(2500, 100_000)
	last := fmt.Sprint(count - 1)
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		source := w.addNode(Config{Name: "source", Dir: t.TempDir()})
		ready(t, source)
		for i := range count {
			do(t, source.Tier(), 0, createOp(fmt.Sprint("/services/", i), fmt.Sprint(i)))
		}
		raw := backup(t, source)
		failOnError(t, source.Close())
		if info, err := ReadBackup(bytes.NewReader(raw)); info.EventualZnodes != count || info.Omitted != "" {
			t.Fatalf("ReadBackup = %d eventual znodes, omitting %q, %v; want %d and no omissions",
				info.EventualZnodes, info.Omitted, err, count)
		}
		ns := w.startVoters(3)
		ready(t, ns...)
		failOnError(t, second(ns[0].Restore(t.Context(), bytes.NewReader(raw))))
		cfg := Config{Name: "new", Dir: t.TempDir(), Bind: "10.0.9.1:7400", Network: w.net.Host("10.0.9.1")}
		failOnError(t, second(RestoreDir(t.Context(), bytes.NewReader(raw), cfg)))
		for _, n := range append(ns, openNode(t, cfg)) {
			ready(t, n)
			until(t, "the member has all znodes", func() bool { return n.Status().Discovery.Znodes > count })
			awaitRestoredValue(t, n, "/services/"+last, last)
		}
	})
}

func TestRestoreFollowsOrReportsChangedRoutes(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, n)
		awaitSettings(t, n)
		putValue(t, n, "/services/app/a/b", "saved")
		raw := backup(t, n)
		failOnError(t, second(n.ChangeRoutes(t.Context(), RouteChange{Hide: true, Set: []Route{
			{Prefix: "/services/app", Tier: TierStrong}, {Prefix: "/jobs", Tier: TierEventual},
		}})))
		done, err := n.Restore(t.Context(), bytes.NewReader(raw))
		failOnError(t, err)
		awaitRestoredValue(t, n, "/services/app/a/b", "saved")
		if !strings.HasPrefix(done.Backup.Omitted, "/jobs,") {
			t.Errorf("omitted = %q, want /jobs", done.Backup.Omitted)
		}
	})
}

func TestRestoreRejectsCorruptAttachmentAndReportsMissingOne(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, n)
		restore := func(attachment string) (Restored, error) {
			var b bytes.Buffer
			failOnError(t, second(
				n.member().strong.Backup(t.Context(), &b, "c", []byte(attachment))))
			putValue(t, n, "/newer", "kept")
			return n.Restore(t.Context(), &b)
		}
		if _, err := restore("garbage"); !errors.Is(err, ErrBackup) {
			t.Errorf("Restore with a corrupt attachment = %v, want ErrBackup", err)
		}
		awaitRestoredValue(t, n, "/newer", "kept")
		if done, err := restore(""); !strings.Contains(done.Backup.Omitted, "/services") {
			t.Errorf("Restore of an older backup omitted %q, %v; want /services", done.Backup.Omitted, err)
		}
	})
}

func TestSequentialNamesFollowZnodesRestoredOnNewRoute(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		ready(t, ns...)
		awaitSettings(t, ns[0])
		const saved = "/services/app/n-0000005002"
		putValue(t, ns[0], saved, "")
		raw := backup(t, ns[0])
		failOnError(t, second(ns[0].ChangeRoutes(t.Context(),
			RouteChange{Move: true, Set: []Route{{Prefix: "/services/app", Tier: TierStrong}}})))
		for _, n := range ns[:2] { // at least one is a follower
			failOnError(t, second(n.Restore(t.Context(), bytes.NewReader(raw))))
			r := do(t, n.Tier(), 0, create("/services/app/n-", tiers.PersistentSequential))
			if got := r.Results[0].Path; got <= saved {
				t.Errorf("sequential create = %s, want a name after %s", got, saved)
			}
		}
	})
}

func TestBackupWithoutRoutesRestoresMovedDirectory(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, n)
		awaitSettings(t, n)
		putValue(t, n, "/visible", "strong")
		failOnError(t, second(n.ChangeRoutes(t.Context(),
			RouteChange{Hide: true, Set: []Route{{Prefix: "/services/app", Tier: TierStrong}}})))
		failOnError(t, n.member().restoreAttachment(t.Context(), &eventualBackup{znodes: []eventual.Imported{
			{Path: "/services/app", Data: []byte("saved"), ACL: tiers.OpenACL},
			{Path: "/visible", Data: []byte("hidden"), ACL: tiers.OpenACL},
		}}))
		awaitRestoredValue(t, n, "/services/app", "saved")
		awaitRestoredValue(t, n, "/visible", "strong")
	})
}

func TestAttachmentKeepsEveryPropertyOfZnode(t *testing.T) {
	want := []eventual.Imported{
		{Path: "/services/a", Data: []byte("x"), ACL: createOnly, TTL: time.Hour,
			Stat: tiers.Stat{Ctime: 1, Mtime: 2, Version: 3, Aversion: 4}},
		{Path: "/services/b", ACL: tiers.OpenACL, Container: true},
	}
	attachment, err := (&eventualBackup{znodes: want}).encode()
	failOnError(t, err)
	got, err := decodeEventualBackup(attachment)
	failOnError(t, err)
	if !reflect.DeepEqual(got.znodes, want) {
		t.Errorf("decoded znodes = %+v, want %+v", got.znodes, want)
	}
}

func TestRestoreDoesNotReplaceValueWithHiddenEventualZnode(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, n)
		awaitSettings(t, n)
		putValue(t, n, "/services/app", "hidden")
		changeRoutes(t, n,
			RouteChange{Hide: true, Set: []Route{{Prefix: "/services/app", Tier: TierStrong}}})
		putValue(t, n, "/services/app", "visible")
		failOnError(t, second(n.Restore(t.Context(), bytes.NewReader(backup(t, n)))))
		awaitRestoredValue(t, n, "/services/app", "visible")
	})
}

func TestRestoreOnNewRouteIsExemptFromValidationRules(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir(),
			InitialRoutes: []Route{{Prefix: "/app/hosts", Tier: TierEventual}}})
		ready(t, n)
		awaitSettings(t, n)
		failOnError(t, second(rules.Set(t.Context(), n, "/app", rules.Rule{Format: "json"})))
		putValue(t, n, "/app/hosts/a", "not JSON")
		raw := backup(t, n)
		putValue(t, n, "/app/hosts/a", "{}")
		failOnError(t, second(n.ChangeRoutes(t.Context(),
			RouteChange{Move: true, Set: []Route{{Prefix: "/app/hosts", Tier: TierStrong}}})))

		failOnError(t, second(n.Restore(t.Context(), bytes.NewReader(raw))))
		awaitRestoredValue(t, n, "/app/hosts/a", "not JSON")
	})
}

func TestBackupOverEventualLimitIsWrittenButFails(t *testing.T) {
	longtest.Require(t)
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "source", Dir: t.TempDir()})
		ready(t, n)
		value := strings.Repeat("x", 1_000_000)
		for i := range maxEventualBytes/len(value) + 1 {
			do(t, n.Tier(), 0, createOp(fmt.Sprint("/services/", i), value))
		}

		var raw bytes.Buffer
		if _, err := n.Backup(t.Context(), &raw, false); !errors.Is(err, ErrBackupIncomplete) {
			t.Errorf("Backup = %v, want ErrBackupIncomplete", err)
		}
		if _, err := ReadBackup(&raw); err != nil {
			t.Errorf("ReadBackup = %v, want a valid backup", err)
		}
	})
}
