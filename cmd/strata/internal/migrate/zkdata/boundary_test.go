package zkdata

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// A real server started from the snapshot in boundaries, which has counters and versions next to
// their limits, and paths that only 3.4 can create. It logged single, pipelined and multi writes
// that cross the limits. The file "stats" has the Stat fields that it then returned.
const boundaries = "testdata/3.8.0-boundaries"

func TestLogReplayMatchesZooKeeperWhenCountersOverflow(t *testing.T) {
	s := must(Load(dirsAt(boundaries)))
	for line := range strings.Lines(string(must(os.ReadFile(boundaries + "/stats")))) {
		var path string
		var version, aversion, cversion, children int32
		var pzxid int64
		must(fmt.Sscanf(line, "%q %d %d %d %d %d",
			&path, &version, &aversion, &cversion, &children, &pzxid))
		n := s.nodes[path]
		if n == nil || n.version != version || n.aversion != aversion ||
			2*n.creates-children != cversion || n.pzxid != tiers.Zxid(pzxid) {
			t.Errorf("znode = %+v, want %s", n, line)
		}
	}
	// The last transaction overflows a counter. The digest of the one before it is correct again.
	d := dirsAt(boundaries)
	d.Until = s.Zxid - 1
	if !must(Load(d)).Verified() {
		t.Errorf("the digest at transaction %v was not verified", d.Until)
	}
}

func TestChildCounterWrapsAroundInLogWithoutDigests(t *testing.T) {
	tree := initialTree()
	tree.exact = true
	tree.update("/", func(n *node) { n.creates = math.MaxInt32 })
	must(0, tree.apply(createTxn(1, "/a", math.MinInt32)))
	if n := tree.nodes["/"]; n.creates != math.MinInt32 || n.pzxid != 1 || tree.conflict != "" {
		t.Errorf("root = %+v, conflict %q; want a wrapped counter and no conflict", n, tree.conflict)
	}
}
