package server

import "testing"

func TestMaxClientsReservesFileDescriptors(t *testing.T) {
	for files, want := range map[uint64]int{0: 1, 10: 4, 256: 113, 1000: 746, 1 << 20: 815559,
		1 << 63: 835132529} {
		if got := maxClientsFor(files); got != want {
			t.Errorf("maxClientsFor(%d) = %d, want %d", files, got, want)
		}
		if got := uint64(maxClientsFor(files)); files > 2 && got+got/8 >= files {
			t.Errorf("maxClientsFor(%d) = %d, want an eighth more descriptors in reserve",
				files, got)
		}
	}
}
