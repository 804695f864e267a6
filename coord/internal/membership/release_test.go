package membership

import (
	"strings"
	"testing"
)

func TestLongVersionIsTruncatedToFitMetadata(t *testing.T) {
	long := &gossipMeta{Role: Replica, Cluster: "0123456789abcdef", Client: strings.Repeat("x",
		MaxClientAddress)}
	for _, m := range []*gossipMeta{{Role: Voter}, long} {
		b, err := encodeMeta(m, Release{Version: strings.Repeat("v", 300), Newest: 1 << 20}, "")
		if err != nil || len(b) > maxMeta || len(b) < maxMeta-2 {
			t.Errorf("encodeMeta = %d bytes, %v, want just under %d", len(b), err, maxMeta)
		}
	}
}
