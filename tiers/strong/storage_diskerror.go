package strong

import (
	"errors"

	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// DiskError reports that a write to the member's disk has failed or is stalled. What names the
// store, Hangs is the duration of a stalled write, and Err is the error of a failed write.
type DiskError disk.Error

func (e *DiskError) Error() string { return (*disk.Error)(e).Error() }

// Unwrap returns the error of the failed write, or nil if the write is stalled.
func (e *DiskError) Unwrap() error { return e.Err }

// diskTrouble returns the disk's current error, if any. It converts a *disk.Error to the exported
// *DiskError.
func diskTrouble(d *disk.Disk) error {
	err := d.Trouble()
	var of *disk.Error
	if errors.As(err, &of) {
		return (*DiskError)(of)
	}
	return err
}
