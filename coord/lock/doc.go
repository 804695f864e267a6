// Package lock provides distributed locks, leader election and related coordination recipes.
//
//   - [Mutex] and [RWMutex] are exclusive and read-write locks.
//   - [Semaphore] limits the number of concurrent holders.
//   - [Lease] is a lock that expires unless the application renews it.
//   - [Election] elects one leader, which other clients can observe. [Election.Run] runs a function
//     whenever the caller leads.
//   - [Barrier] and [DoubleBarrier] synchronize groups of processes.
//   - [Counter] is a shared atomic integer.
//
// Package shard divides numbered shards among processes.
//
// Every recipe takes a [Node], such as a *coord.Node or an agent, and a znode path. The path must
// be on a strong or a readonly route, because the recipes need linearizable writes and sequential
// ephemeral znodes. They give the same guarantees on both routes: they never act on a stale replica
// or on an agent's cache. Typical use:
//
//	held, err := lock.New(node, "/locks/db/users/shards/00").Acquire(ctx)
//	if err != nil {
//		return err
//	}
//	defer held.Release(context.WithoutCancel(ctx))
//	work(held.Context(), held.Token())
//
// Acquiring a free lock costs one write, or two for a Semaphore or Lease. TryAcquire adds a read.
//
// # Holding a lock safely
//
// A process can lose a distributed lock at any time: if it is paused or partitioned for long
// enough, the cluster grants the lock to another process. Two mechanisms protect the guarded
// resource.
//
// [Held.Context] is canceled before the lock can be granted to another contender. Do all work under
// this context, and stop when it is done. The cancellation can come too late in these cases:
//
//   - The holder's process or machine is paused or asleep.
//   - An operator or another client deletes the holder's znode. The context is then canceled as
//     soon as the holder learns of the deletion.
//   - A backup is restored without waiting for the leases of lock holders.
//   - A new cluster replaces the holder's, as after a recovery, and grants the lock again.
//
// The section "Leases" of docs/guarantees.md has the complete list.
//
// [Held.Token] is a fencing token that increases with every grant of the lock. Send it with each
// write to the guarded resource, and make the resource reject tokens lower than the highest that it
// has seen. This also stops a process that was paused between checking its context and writing.
// Package fence implements the check for HTTP, gRPC and key-value stores.
//
// [Held.State] reports whether the lock is [Safe], [InJeopardy] (session renewals are late, but no
// other contender can acquire the lock before State.Until) or [Lost]. [Held.Watch] reports each
// change. When the lock is lost, the cause of its context is a [*LostError], which contains the
// reason and a timeline of the preceding events:
//
//	if lost, ok := errors.AsType[*lock.LostError](context.Cause(held.Context())); ok {
//		log.Print(lost.Story())
//	}
//
// # Giving up a lock early
//
// By default ([YieldAtExpiry]), a holder keeps the lock until just before the cluster could grant
// it to another contender. [YieldOnDisconnect] and [YieldAfter] give it up sooner after losing
// contact with the cluster. [Healthy] gives it up when an application health check fails, so that a
// healthy process can take over.
//
// In these cases, and when the node or the session is closed, the holder's context is canceled
// first. The next contender acquires the lock when the holder calls Release, or after half of the
// session timeout (at most five seconds) if it does not.
//
// # Znode layout and ZooKeeper clients
//
// A lock is a znode that is created on first use, together with its missing ancestors. The cluster
// deletes these znodes about a minute after the last contender has left or crashed, unless another
// client has set their data or ACL or created a child in them; see [tiers.Implicit]. Fencing tokens
// keep increasing when the lock is recreated.
//
// Each contender creates an ephemeral sequential child, and the child with the lowest sequence
// number holds the lock. Every other contender watches its predecessor, so a release wakes only one
// waiter. The children are named as ZooKeeper client libraries name them, so those clients can
// contend for the same lock:
//
//	<32 hex digits>__lock__<sequence>   kazoo Lock and WriteLock; the default
//	_c_<uuid>-lock-<sequence>           Curator InterProcessMutex, go-zookeeper Lock; CuratorNames
//	_c_<uuid>-latch-<sequence>          Curator LeaderLatch; LatchNames
//	lock-<sequence>                     older recipes
//	<32 hex digits>__rlock__<sequence>  kazoo ReadLock
//	_c_<uuid>-__READ__<sequence>        Curator InterProcessReadWriteLock, read lock
//	_c_<uuid>-__WRIT__<sequence>        Curator InterProcessReadWriteLock, write lock
//
// This package recognizes all of these names, and a [Mutex] waits for every earlier contender,
// including readers. Other libraries are more selective: kazoo recognizes foreign names only if they
// are listed in its extra_lock_patterns ("lock-" matches [CuratorNames]), Curator orders only names
// in its own format, and go-zookeeper accepts all names. Use the default names to share a lock with
// kazoo or go-zookeeper, and [CuratorNames] to share it with Curator or go-zookeeper. Members refuse
// a Curator contender that would overtake one of this package.
package lock
