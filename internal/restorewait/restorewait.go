// Package restorewait carries the request to restore a backup without waiting for lock holders.
// The request travels in a context, because it passes from the admin API to the strong tier through
// released function types, which cannot gain a parameter.
package restorewait

import "context"

type key struct{}

// Skip returns a context under which a restore does not wait for leases.
func Skip(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Skipped reports whether ctx derives from a result of [Skip].
func Skipped(ctx context.Context) bool { return ctx.Value(key{}) != nil }
