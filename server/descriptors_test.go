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

func TestDescriptorBudgetLeavesEveryReserve(t *testing.T) {
	const ownFiles = 32 // the log, snapshots, peers and listeners
	for files, want := range map[uint64]int{
		1024: 384, 8192: 3185, 16_384: 10_000, 65_536: 25_486, 1 << 20: 100_000,
	} {
		if got := maxWaitingFor(files); got != want {
			t.Errorf("maxWaitingFor(%d) = %d, want %d", files, got, want)
		}
		if got := adminConnectionsFor(files); got < 256 {
			t.Errorf("adminConnectionsFor(%d) = %d, want at least 256", files, got)
		}
		clients := maxClientsFor(files)
		used := clients + clients/8 + maxAgentsFor(files) + adminConnectionsFor(files)
		if files > 4096 && used+ownFiles > int(files) {
			t.Errorf("%d files: connections may use %d, want %d left over", files, used, ownFiles)
		}
	}
}
