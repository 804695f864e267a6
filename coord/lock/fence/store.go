package fence

import (
	"context"
	"sync"
)

// Store records the highest fencing token seen for each resource. Implementations must be safe for
// concurrent use.
//
// The tokens must be as durable as the resource's data. Store them with that data, ideally in the
// same transaction. In SQL, Raise can be written as:
//
//	INSERT INTO fence (resource, token) VALUES ($1, $2)
//	ON CONFLICT (resource) DO UPDATE SET token = greatest(fence.token, excluded.token)
//	RETURNING token
type Store interface {
	// Raise sets the resource's highest token to the maximum of its current value and token, and
	// returns the result once it is durable. If Raise fails, the checker rejects the operation.
	Raise(ctx context.Context, resource string, token int64) (highest int64, err error)
}

// Memory is an in-memory [Store]. Its tokens are lost when the process exits.
type Memory struct {
	mu      sync.Mutex
	highest map[string]int64 // guarded by mu
}

// NewMemory returns an empty in-memory store.
func NewMemory() *Memory { return &Memory{highest: make(map[string]int64)} }

// Raise implements [Store].
func (m *Memory) Raise(_ context.Context, resource string, token int64) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.highest[resource] = max(m.highest[resource], token)
	return m.highest[resource], nil
}
