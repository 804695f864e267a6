package migratecmd

import (
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
)

// matchesOldSource reports whether the position is from release 0.3.0, which has no fingerprints,
// and whether tree then matches it as far as ZooKeeper's digest shows.
func matchesOldSource(tree *zkdata.Tree, at *cutover.Position) (isOld, matches bool) {
	return at.Fingerprint == cutover.Fingerprint{}, tree.Zxid == at.Zxid && tree.Digest() == at.Digest
}
