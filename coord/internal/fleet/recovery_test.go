package fleet

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
)

func TestRecoveryTakesEffectWhenRaftDirectoryIsMovedAside(t *testing.T) {
	d := idleInstance(t).dir
	raft := filepath.Join(d.memberPath(), datadir.StrongDir)
	if err := os.MkdirAll(raft, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		desc              string
		do                func() error
		unfinished, votes bool
	}{
		{"BeginRecovery", d.BeginRecovery, false, false},
		{"an early FinishRecovery", d.FinishRecovery, false, false},
		{"the rename", func() error { return os.Rename(raft, raft+".1") }, true, false},
		{"FinishRecovery", d.FinishRecovery, false, true},
	} {
		if err := step.do(); err != nil {
			t.Fatalf("%s = %v, want nil", step.desc, err)
		}
		if got := d.RecoveryUnfinished(); got != step.unfinished {
			t.Errorf("RecoveryUnfinished after %s = %v, want %v", step.desc, got, step.unfinished)
		}
		if got := d.State().Votes; got != step.votes {
			t.Errorf("Votes after %s = %v, want %v", step.desc, got, step.votes)
		}
	}
	if got := d.State().Lineage; !slices.Equal(got.Ancestors, []string{"own"}) || got.Time.IsZero() {
		t.Errorf("lineage = %+v, want the previous cluster and the time of the recovery", got)
	}
}

func TestRecoveryUpdatesStateExactlyOnce(t *testing.T) {
	r := recovery{Cluster: "own", Time: time.Unix(5, 0)}
	recovered := State{Votes: true, Lineage: lineageOf("own", "old")}
	recovered.Lineage.Time = r.Time
	running := recovered
	running.Cluster = "new"
	for desc, c := range map[string]struct{ before, want State }{
		"a previous voter": {State{Cluster: "own", Lineage: lineageOf("old"), Members: []string{"a:1"},
			Founders: []Founder{{}}}, recovered},
		"a previous voter of release 0.2.0": {State{Lineage: lineageOf("old")}, recovered},
		"a repeated recovery":               {recovered, recovered},
		"the new cluster has run":           {running, running},
	} {
		got := c.before
		if r.apply(&got); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: state = %+v, want %+v", desc, got, c.want)
		}
	}
}
