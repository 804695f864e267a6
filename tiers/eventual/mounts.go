package eventual

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// SetMounts replaces Config.Mounts, the paths that always exist and cannot be deleted. Znodes below
// a removed mount point are kept, and the mount point itself remains as long as it has children. If
// a path is not clean and absolute, SetMounts returns an error and changes nothing.
func (t *Tier) SetMounts(mounts []string) error {
	if err := checkMounts(mounts); err != nil {
		return err
	}
	v := t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	was := v.mounts
	v.mounts = make(map[string]bool)
	for _, m := range mounts {
		v.mounts[m] = true
		v.ensureZnode(m, []byte{})
	}
	for _, m := range slices.AppendSeq(slices.Clone(mounts), maps.Keys(was)) {
		if z := v.znodes[m]; z != nil {
			v.recordFeedChange(m, z)
			acl := z.versionedACL()
			v.deriveACLs(m, z, acl)
			v.prune(m, acl.List)
		}
	}
	clear(v.precounted)
	v.fire()
	return nil
}

func checkMounts(mounts []string) error {
	for _, m := range mounts {
		if !strings.HasPrefix(m, "/") || path.Clean(m) != m {
			return fmt.Errorf("eventual: mount %s is not a clean path", m)
		}
	}
	return nil
}
