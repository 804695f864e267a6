// Package fence validates fencing tokens, so that a resource can reject writes from clients that
// have lost their lock without noticing.
//
// A lock holder can be paused, for example by swapping or a VM migration, between checking that it
// holds the lock and writing. When it resumes, another process may own the lock. Only the resource
// can prevent the late write. Each grant of a lock in package lock has a higher token than all
// earlier grants (see Held.Token). The holder sends its token with every write, and the resource
// uses a [Checker] to reject tokens lower than the highest that it has seen:
//
//	checker := fence.NewChecker(store)
//	err := checker.Do(ctx, "users/00", token, func(ctx context.Context) error {
//		return write(ctx)
//	})
//
// [Middleware] applies the check to HTTP handlers, package fencegrpc to gRPC services, and [KV] to
// key-value stores. On the client, [Transport] and the fencegrpc interceptors send the token. The
// highest token must survive a restart of the resource; see [Store].
//
// Fencing suits recipes with one holder at a time: mutexes, write locks, leases and elections.
// Concurrent readers and semaphore holders have different tokens, so a Checker would reject all but
// the most recent of them.
package fence
