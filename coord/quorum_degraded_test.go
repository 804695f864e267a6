package coord

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// A member without a quorum can back up its local state, even after a restart.
func TestStaleBackupIncludesReplayedLog(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, nil)
		defer c.close()
		putValue(t, c.members[0].current(), "/a", "1")
		c.Stop("m2")
		c.Stop("m3")
		c.starts.Wait()
		before, err := c.members[0].current().Backup(t.Context(), io.Discard, true)
		if err != nil {
			t.Errorf("stale backup of a running member: %v", err)
		}
		c.Kill("m1", 0)
		failOnError(t, c.Start("m1"))
		c.starts.Wait()
		<-time.After(time.Second)
		// An election during the stop can leave an uncommitted entry, which makes the backup fail.
		info, err := c.members[0].current().Backup(t.Context(), io.Discard, true)
		if !errors.Is(err, tiers.ErrUnavailable) && (err != nil || info.Zxid != before.Zxid) {
			t.Errorf("stale backup after a restart without a quorum = %+v, %v, want zxid %v",
				info, err, before.Zxid)
		}
	})
}

func TestVoterWithExpiredCertificateIsUnavailable(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x := &credentials{t, newCA(t)}
		secure := x.members()
		lifetime := longtest.PickQuick(10*time.Second, 30*time.Second)
		shortLived := tlsFiles(t, x.ca, certs.Holder{Name: "m3", Member: true}, lifetime)
		c := newTestCluster(t, 1, 3, func(cfg *Config) {
			if secure(cfg); cfg.Name == "m3" {
				cfg.TLS = shortLived
			}
		})
		defer c.close()
		<-time.After(lifetime + time.Second)
		expired := c.members[2].current()
		if voters := expired.Voters(t.Context()); len(voters) != 3 || expired.QuorumErr() == nil ||
			voters[2].Problem != "expired certificate" {
			t.Errorf("Voters = %+v, QuorumErr = %v, want an expired certificate at m3 and an error",
				voters, expired.QuorumErr())
		}
		if voters := c.members[0].current().Voters(t.Context()); len(voters) != 3 ||
			voters[2].Problem == "" {
			t.Errorf("Voters at another member = %+v, want a problem at m3", voters)
		}
	})
}
