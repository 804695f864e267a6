package coord

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// aclSpreadDelay is the time that a restore allows for its ACLs to reach the other members, and for
// the znodes that they created before then to arrive.
const aclSpreadDelay = 2 * time.Second

// protectSurvivors closes the eventual znodes that a restore has left open below a protected
// parent.
//
// A restore deletes nothing on eventual routes. If it follows the loss of all disks, applications
// have already registered again in the empty cluster, where every znode was open. Those znodes now
// get the ACLs that they would have inherited.
//
// saved holds the backup's znodes, which keep their ACLs. wasOpen lists the paths that were open
// before the restore, in sorted order. Unless ACL inheritance is on, a znode that was open although
// its parent was protected stays open, because its creator has chosen that.
func (m *member) protectSurvivors(
	ctx context.Context, saved []eventual.Imported, wasOpen []string,
) error {
	openBefore := func(path string) bool {
		_, found := slices.BinarySearch(wasOpen, path)
		return found
	}
	savedOpen, closedAny := make(map[string]bool), false
	for i := range saved {
		if z := &saved[i]; len(z.ACL) == 0 || slices.Equal(z.ACL, tiers.OpenACL) {
			savedOpen[z.Path] = true
		} else if openBefore(z.Path) {
			closedAny = true
		}
	}
	importer, inherits := m.eventual.Importer(), m.inheritance.enabled()
	if !inherits && !closedAny {
		return nil
	}
	staysOpen := func(path string) bool {
		return savedOpen[path] || !inherits && openBefore(path) && !openBefore(tiers.ParentPath(path))
	}
	importer.DeriveACLs(slices.DeleteFunc(importer.OpenPaths(), staysOpen))
	if closedAny && len(m.strong.Servers()) > 1 {
		if err := retry.Sleep(ctx, aclSpreadDelay); err != nil {
			return err
		}
		importer.DeriveACLs(slices.DeleteFunc(importer.OpenPaths(), staysOpen))
	}
	return importer.Await(ctx, importer.Known())
}
