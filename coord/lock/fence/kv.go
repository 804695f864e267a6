package fence

import "context"

// Writer is the write interface of a key-value store.
type Writer interface {
	Put(ctx context.Context, key string, value []byte) error
	Delete(ctx context.Context, key string) error
}

// KV wraps a [Writer] and checks a fencing token on every write.
type KV struct {
	checker  *Checker
	resource string
	writer   Writer
}

// NewKV returns a KV that guards w with c. All keys of w count as a single resource with the given
// name, which one lock must guard.
func NewKV(c *Checker, resource string, w Writer) *KV {
	return &KV{checker: c, resource: resource, writer: w}
}

// Put writes a key under [Checker.Do], which rejects a stale token.
func (k *KV) Put(ctx context.Context, token int64, key string, value []byte) error {
	return k.checker.Do(ctx, k.resource, token,
		func(ctx context.Context) error { return k.writer.Put(ctx, key, value) })
}

// Delete deletes a key under [Checker.Do], which rejects a stale token.
func (k *KV) Delete(ctx context.Context, token int64, key string) error {
	return k.checker.Do(ctx, k.resource, token,
		func(ctx context.Context) error { return k.writer.Delete(ctx, key) })
}

// Under returns a [Writer] that passes the given lock's fencing token with every write, and cancels
// writes when that lock is lost.
func (k *KV) Under(held Source) Writer { return &fencedWriter{k, held} }

type fencedWriter struct {
	kv   *KV
	held Source
}

func (h *fencedWriter) Put(ctx context.Context, key string, value []byte) error {
	ctx, stop := Joined(ctx, h.held)
	defer stop()
	return h.kv.Put(ctx, h.held.Token(), key, value)
}

func (h *fencedWriter) Delete(ctx context.Context, key string) error {
	ctx, stop := Joined(ctx, h.held)
	defer stop()
	return h.kv.Delete(ctx, h.held.Token(), key)
}
