//go:build integration || long

package coord

import (
	"bytes"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/format/membernum"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/strong"
)

// createSequential creates a sequential znode below /services, and returns its suffix.
func createSequential(t *testing.T, n *Node) uint64 {
	t.Helper()
	path, _, err := data.Create(t.Context(), n, "/services/api/n-", nil, data.Sequential())
	failOnError(t, err)
	suffix, err := strconv.ParseUint(path[len(path)-10:], 10, 31)
	failOnError(t, err)
	return suffix
}

// Each restore of a six-week-old backup skips 1,024 member numbers.
func TestMemberNumbersDoNotRunOut(t *testing.T) {
	t.Parallel()
	const backupAge, restores = 43 * 24 * time.Hour, 33
	faketime.TestWithin(t, (restores+1)*backupAge, func(t *testing.T) {
		t.Cleanup(func() { <-time.After(time.Minute) })
		w := newTestNetwork(t, 1)
		cfg := Config{Name: "first", Dir: t.TempDir(), Bind: "10.0.0.1:7400"}
		n, issued := w.open(cfg, "10.0.0.1"), make(map[uint64]bool)
		for range restores {
			ready(t, n)
			suffix := createSequential(t, n)
			if issued[suffix] {
				t.Fatalf("member %d issued the suffix %d again", n.Number(cfg.Name), suffix)
			}
			issued[suffix] = true
			var backup bytes.Buffer
			_, err := n.Backup(t.Context(), &backup, false)
			failOnError(t, err)
			failOnError(t, n.Close())
			<-time.After(backupAge)
			cfg.Dir = t.TempDir()
			_, err = RestoreDir(t.Context(), &backup, cfg)
			failOnError(t, err)
			n = w.open(cfg, "10.0.0.1")
		}
		s, err := n.Session(t.Context())
		failOnError(t, err)
		if number := n.Number(cfg.Name); number <= membernum.Homes {
			t.Fatalf("member number = %d, want more than %d", number, membernum.Homes)
		}
		home, _ := s.ID().Home()
		if name, _ := n.member().strong.MemberName(home); name != cfg.Name {
			t.Errorf("home of session %v = %q, want %q", s.ID(), name, cfg.Name)
		}
		_, err = lock.New(n, "/locks/a").Acquire(t.Context())
		failOnError(t, err)
		createSequential(t, n)
	})
}

func TestNewMemberDoesNotShareSlotWithRunningOne(t *testing.T) {
	t.Parallel()
	withNetwork(t, 7, func(t *testing.T, w *testNetwork) {
		first := w.open(Config{Name: "first", Dir: t.TempDir(), strongParts: withSimulatedDisk}, "10.0.0.1")
		ready(t, first)
		leader := first.member().strong
		for number := uint32(2); number <= membernum.Slots; number++ {
			failOnError(t, leader.Enroll(fmt.Sprint("departed", number), [16]byte{1}))
			failOnError(t, leader.SetRank(number, strong.RankRemoved))
		}
		next := w.open(Config{Name: "next", Dir: t.TempDir(), Role: Replica, Join: []string{"10.0.0.1:7400"}},
			"10.0.0.2")
		ready(t, next)
		putValue(t, first, "/services/api", "")
		w.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2"})
		a, b := createSequential(t, first), createSequential(t, next)
		if a%membernum.Slots == b%membernum.Slots {
			t.Errorf("suffixes = %d and %d, want different slots", a, b)
		}
		w.net.Heal()
	})
}
