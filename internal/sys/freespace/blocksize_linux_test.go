package freespace

import (
	"syscall"
	"testing"
)

func TestBlocksAreCountedInFragmentSize(t *testing.T) {
	for name, s := range map[string]syscall.Statfs_t{
		"ext4":             {Bsize: 4096, Frsize: 4096},
		"virtiofs":         {Bsize: 1 << 20, Frsize: 4096},
		"no fragment size": {Bsize: 4096},
	} {
		s.Bavail, s.Bfree, s.Blocks = 256, 512, 1024
		if free, total := convertToBytes(&s); free != 1<<20 || total != 4<<20 {
			t.Errorf("%s: convertToBytes() = %d, %d, want %d, %d", name, free, total, 1<<20, 4<<20)
		}
	}
}
