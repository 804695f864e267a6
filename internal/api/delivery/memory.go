package delivery

import "net/http"

const (
	// SmallResponse is the size up to which a response is not charged for its memory.
	SmallResponse = 64 << 10
	// minShared is the size below which a buffer is not worth tracking by its identity.
	minShared = 4 << 10
)

// Memory describes what a response keeps in memory until its client has read it.
type Memory struct {
	Own    int64    // in bytes
	Shared [][]byte // immutable buffers, each of which counts once for all responses that have it
}

// Add adds a buffer that other responses may hold too.
func (m *Memory) Add(b []byte) {
	if len(b) < minShared {
		m.Own += int64(len(b))
	} else {
		m.Shared = append(m.Shared, b)
	}
}

// An Account is a ResponseWriter that charges its response to a memory budget; see [Admit] and
// [Hold].
type Account interface {
	Admit(Memory) bool
	Hold(bytes int64) bool
}

// Admit declares the memory of a response above [SmallResponse] that is produced while it is sent.
// Call it before the first write. A further call replaces the declaration. A handler that writes
// its response from one buffer needs no such call.
//
// If Admit returns false, the handler must return without a response. The server then refuses the
// request, or calls the handler again once there is memory. Without an [Account], Admit returns
// true.
func Admit(w http.ResponseWriter, m Memory) bool {
	a := find[Account](w)
	return a == nil || a.Admit(m)
}

// Hold declares the memory that a stream keeps between its writes. A further call replaces the
// declaration, and may be concurrent with a write. If Hold returns false, the handler must end the
// stream, but can still send the reason. Without an [Account], Hold returns true.
func Hold(w http.ResponseWriter, bytes int64) bool {
	a := find[Account](w)
	return a == nil || a.Hold(bytes)
}
