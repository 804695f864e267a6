package zkdata

import "github.com/strata-coord/strata/tiers"

// Unused reports whether a stopped server that was given only a snapshot with the given zxid has
// neither logged a transaction nor joined a leader since.
func (d Dirs) Unused(zxid tiers.Zxid) bool {
	logs, err := list(d.Logs, "log.")
	if err != nil || len(logs) > 0 {
		return false
	}
	epoch, err := d.epoch("currentEpoch")
	return err == nil && epoch <= uint64(zxid>>32)
}
