// Package leasefile stores the ownership records of package lease.
package leasefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/wire"
)

// ErrCorrupt indicates that a file written by [Save] failed its checksum.
var ErrCorrupt = errors.New("checksum mismatch")

// Save atomically replaces the file at path, which records the sessions that own ephemeral znodes.
// It writes a CRC-32 followed by the encoded record, and does not sync. A record states facts as of
// a zxid, so an outdated or lost file costs availability but not safety. Calls for the same path
// must not overlap.
func Save(path string, record any) error {
	body, err := wire.Marshal(record)
	if err == nil {
		sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
		err = os.WriteFile(path+".new", append(sum, body...), 0o600)
	}
	if err == nil {
		err = atomicfile.RenameWithoutSync(path+".new", path)
	}
	if err != nil {
		return fmt.Errorf("save session ownership to %s: %w", path, err)
	}
	return nil
}

// Load reads a record written by [Save]. It returns the zero record if path is empty, if the file
// does not exist, and on error.
func Load[T any](path string) (T, error) {
	var record, zero T
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return zero, nil
	case err != nil:
	case len(b) < crc32.Size || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[crc32.Size:]):
		err = ErrCorrupt
	default:
		err = wire.Unmarshal(b[crc32.Size:], &record)
	}
	if err != nil {
		return zero, fmt.Errorf("load session ownership from %s: %w", path, err)
	}
	return record, nil
}
