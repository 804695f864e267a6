package eventual

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/wire"
)

func TestOldFormatsAreAcceptedOnlyFromJournal(t *testing.T) {
	push := &wireMessage{Version: version, Known: toWireVector(crdt.Vector{remoteOrigin: 9})}
	for release, values := range map[string][]any{
		"0.1.0": {push}, "0.3.0": {push, &wireTrailer{Format: 1}},
	} {
		faketime.Test(t, func(t *testing.T) {
			m := newCluster(t, 1).members[0]
			push.Label = m.tier.cfg.Label
			b, err := wire.Marshal(values...)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := decode(b); err != nil {
				t.Errorf("decode a frame of release %s = %v, want nil", release, err)
			}
			s := m.tier.replicator
			_, err = s.handle(s.handleDelta)(t.Context(), m.tier.cfg.Port.Addr(), b)
			if !errors.Is(err, errOldPeer) {
				t.Errorf("push from release %s = %v, want %v", release, err, errOldPeer)
			}
		})
	}
}
