package eventual

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// lostData returns the data of the expired children of dir.
func (m *member) lostData(t *testing.T, dir string) (data []string) {
	t.Helper()
	for _, l := range m.inspect(t, dir, tiers.WantLosses).Losses {
		if l.Name != "" {
			data = append(data, string(l.Data))
		}
	}
	return data
}

// After a partition, Raft can deliver a session's expiry before gossip has recovered. The member
// then writes the latest tombstone, from an outdated record.
func TestOutdatedTombstoneDoesNotHideLastChange(t *testing.T) {
	const id, path = 7, "/services/a"
	for name, test := range map[string]struct {
		missed []tiers.Op
		late   bool // the connected member receives the changes after the expiry
		want   []string
	}{
		"no change": {want: []string{"ready"}},
		"new data":  {missed: []tiers.Op{set(path, "draining")}, want: []string{"draining"}},
		"late data": {missed: []tiers.Op{set(path, "draining")}, late: true, want: []string{"draining"}},
		"deletion":  {missed: []tiers.Op{remove(path)}},
		"deletion and creation": {
			missed: []tiers.Op{remove(path), create(path, tiers.Ephemeral), set(path, "starting")},
			want:   []string{"starting"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				registers := make(map[string]*fakeRegister)
				c := newCluster(t, 3, func(cfg *Config) {
					registers[cfg.Name] = &fakeRegister{lives: map[tiers.SessionID]Life{id: LifeLive}}
					cfg.Register, cfg.Expire = registers[cfg.Name], false
				})
				expire := func(m *member) {
					r := registers[m.name]
					r.set(func() { r.lives[id] = LifeEnded })
					m.do(t, id, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
				}
				host, other, outdated := c.members[0], c.members[1], c.members[2]
				host.do(t, id, open(5*time.Second))
				host.do(t, id, create(path, tiers.Ephemeral))
				host.do(t, id, set(path, "ready"))
				c.until("the data has spread", func() bool {
					return other.record(path).Version == 1 && outdated.record(path).Version == 1
				})

				c.net.Partition([]string{host.ip, other.ip}, []string{outdated.ip})
				if test.late {
					expire(other)
				}
				for _, op := range test.missed {
					host.do(t, id, op)
				}
				<-time.After(time.Second)
				expire(host)
				expire(other)
				expire(outdated)
				c.until("m3 has written a tombstone", func() bool { return outdated.record(path).Deleted })
				c.net.Heal()
				<-time.After(20 * time.Second)
				for _, m := range c.members {
					if got := m.lostData(t, "/services"); !slices.Equal(got, test.want) {
						t.Errorf("%s: data of the lost znodes = %q, want %q", m.name, got, test.want)
					}
				}
			})
		})
	}
}

func TestOnlyExpiredZnodesAreListedAsLost(t *testing.T) {
	for script, want := range map[string][]string{
		"a expire, b<a": {"initial"},
		"a close, b<a":  nil,
		"a delete, b<a": nil,
	} {
		s := newReplicaSet(t, 2, tiers.Ephemeral, nil)
		s.start(s.replicas[0])
		s.run(script)
		for _, m := range s.replicas {
			if got := m.lostData(t, "/services"); !slices.Equal(got, want) {
				t.Errorf("lost znodes at %s after %s = %q, want %q", m.name, script, got, want)
			}
		}
	}
}
