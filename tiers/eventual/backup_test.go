package eventual

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func (m *member) restore(t *testing.T, znodes ...Imported) (skipped int) {
	t.Helper()
	skipped, err := m.tier.Importer().Restore(znodes)
	if err != nil {
		t.Fatalf("Restore(%+v) = %v, want nil", znodes, err)
	}
	return skipped
}

func pathsOf(znodes []Imported) (paths []string) {
	for _, z := range znodes {
		paths = append(paths, z.Path)
	}
	return paths
}

func TestRestoreRevertsEachPropertyAndRaisesVersions(t *testing.T) {
	const version, aversion = 5, 50
	saved := Imported{Path: "/services/a", Data: []byte("saved"), ACL: webOnly,
		Stat: tiers.Stat{Version: version, Aversion: aversion}}
	withMember(t, func(t *testing.T, m *member) {
		for name, change := range map[string]func(*Imported){
			"data":      func(z *Imported) { z.Data = []byte("live") },
			"ACL":       func(z *Imported) { z.ACL = tiers.OpenACL },
			"container": func(z *Imported) { z.Container = true },
			"TTL":       func(z *Imported) { z.TTL = time.Hour },
		} {
			for _, ahead := range []int32{-3, 3} {
				live := saved
				live.Stat.Version, live.Stat.Aversion = version+ahead, aversion+ahead
				change(&live)
				m.importZnodes(t, live)
				before := m.inspect(t, saved.Path, tiers.WantStat).Stat
				m.restore(t, saved)

				got := m.tier.Importer().Persistent()[0]
				stat := got.Stat
				got.Stat = saved.Stat
				if !reflect.DeepEqual(got, saved) {
					t.Errorf("changed %s: restored znode = %+v, want %+v", name, got, saved)
				}
				if stat.Version <= max(version, before.Version) ||
					stat.Aversion <= max(aversion, before.Aversion) || stat.Mzxid <= before.Mzxid {
					t.Errorf("changed %s: Stat = %+v, want versions above %+v and the saved ones",
						name, stat, before)
				}
				m.restore(t, saved)
				if again := m.inspect(t, saved.Path, tiers.WantStat).Stat; again != stat {
					t.Errorf("changed %s: Stat after a second restore = %+v, want %+v", name, again, stat)
				}
			}
		}
	})
}

func TestRestoreSkipsZnodesAtAndBelowEphemerals(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		m.do(t, id, open(time.Minute))
		m.do(t, id, create("/services/e", tiers.Ephemeral))
		var saved []Imported
		for _, name := range []string{"e", "e/child", "e/missing/child", "other"} {
			saved = append(saved, Imported{Path: "/services/" + name, ACL: tiers.OpenACL})
		}
		if skipped := m.restore(t, saved...); skipped != 3 {
			t.Errorf("Restore skipped %d znodes, want 3", skipped)
		}
		if got := m.stat(t, "/services/e"); got.EphemeralOwner != id || got.NumChildren != 0 {
			t.Errorf("Stat of the ephemeral = %+v, want owner %v and no children", got, id)
		}
		got, want := pathsOf(m.tier.Importer().Persistent()), []string{"/services/other"}
		if !slices.Equal(got, want) {
			t.Errorf("Persistent = %v, want %v", got, want)
		}
	})
}

func TestImportAndRestoreWriteNothingIfOneZnodeIsInvalid(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		importer, valid := m.tier.Importer(), Imported{Path: "/services/a", ACL: tiers.OpenACL}
		for want, invalid := range map[error]Imported{
			tiers.ErrBadArguments: {Path: "services", ACL: tiers.OpenACL},
			tiers.ErrInvalidACL:   {Path: "/services/b"},
		} {
			if _, err := importer.Restore([]Imported{valid, invalid}); !errors.Is(err, want) {
				t.Errorf("Restore(%+v) = %v, want %v", invalid, err, want)
			}
			if err := importer.Write([]Imported{valid, invalid}); !errors.Is(err, want) {
				t.Errorf("Write(%+v) = %v, want %v", invalid, err, want)
			}
		}
		if m.has(t, valid.Path) {
			t.Errorf("%s exists, want nothing written", valid.Path)
		}
	})
}

func TestProtectedListsZnodesThatReproduceACLs(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		m.importZnodes(t, Imported{Path: "/services/open", ACL: tiers.OpenACL},
			Imported{Path: "/services/web", ACL: webOnly},
			Imported{Path: "/services/web/public", ACL: tiers.OpenACL})
		got := pathsOf(m.tier.Importer().Protected())
		if want := []string{"/services/web", "/services/web/public"}; !slices.Equal(got, want) {
			t.Errorf("Protected = %v, want %v", got, want)
		}
	})
}

func TestProtectSetsACLsAndKeepsData(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		const existing, missing = "/services/existing", "/services/missing"
		m.do(t, 0, create(existing, tiers.Persistent))
		err := m.tier.Importer().Protect(
			[]Imported{{Path: existing, ACL: webOnly}, {Path: missing, ACL: webOnly}})
		if err != nil {
			t.Fatalf("Protect = %v, want nil", err)
		}
		m.expectACL(t, "Protect", existing, webOnly)
		m.expectACL(t, "Protect", missing, webOnly)
		if got := m.inspect(t, existing, tiers.WantData).Data; string(got) != existing {
			t.Errorf("data of %s = %q, want %q", existing, got, existing)
		}
	})
}
