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
	for _, files := range []uint64{1024, 8192, assumedFiles, 65_536, 1 << 20} {
		clients, waiting, shared := maxClientsFor(files), maxWaitingFor(files), sharedFilesFor(files)
		if shared-clients < clients/16 || shared-waiting < clients/8 {
			t.Errorf("%d files: %d clients or %d waiters leave too little of %d", files, clients, waiting, shared)
		}
		used := shared + clients/16 + maxAgentsFor(files) + adminConnectionsFor(files)
		if used+ownFiles > int(files) {
			t.Errorf("%d files: connections may use %d, want %d left over", files, used, ownFiles)
		}
	}
	if got := maxWaitingFor(16_384); got < 10_000 {
		t.Errorf("maxWaitingFor(16384) = %d, want at least 10000", got)
	}
}
