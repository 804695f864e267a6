package eventual

import (
	"time"

	"github.com/strata-coord/strata/internal/peernet"
)

const (
	// stallTimeout is how long a peer may send nothing while a response is due. It covers a new
	// connection with its handshakes, or several retransmissions.
	stallTimeout = 5 * peernet.MaxRoundTrip
	// minSendRate is the lowest assumed throughput to a peer, in bytes per second. Socket buffers
	// hide the progress of a request, so its size extends stallTimeout.
	minSendRate = 8 << 10
	// vetTimeout limits Config.Vet, which may open one connection after another.
	vetTimeout = 2 * stallTimeout
	// leaveTimeout limits the announcement of a departure.
	leaveTimeout = peernet.MaxRoundTrip * 3 / 2

	defaultProbeInterval = 500 * time.Millisecond
)
