package feature

// These are the systems.
const (
	Strata = "strata"
	Etcd   = "etcd"
	Consul = "consul"
)

// Growth is the ratio of a row's large size to its small size.
const Growth = 100

// Row is one operation through one interface.
type Row struct {
	Interface Interface
	Name      string
	Title     string // describes one operation
	Small     int    // the small size
	Unit      string // the plural noun that the size counts; empty if the row has only one size
	Systems   []string
	workload  func(*trial) (operation, error)
	Traits    Trait
}

// Trait is a set of a row's special properties.
type Trait int

const (
	// Starts means that the workload starts a lone member itself.
	Starts Trait = 1 << iota
	// Idle means that the operation is a second of waiting, which has no latency. Only the client's
	// CPU time counts.
	Idle
	// Waits means that the operation mostly waits in some system, so the CPU time that the
	// processes would have used anyway is subtracted.
	Waits
	// Residue means that the workload leaves background work, so later rows need new clusters.
	Residue
	// Uncounted means that round trips and traffic are not counted.
	Uncounted
)

// ID returns the name by which -only selects the row.
func (r Row) ID() string { return string(r.Interface) + "-" + r.Name }

// Sizes returns the sizes to measure, in ascending order.
func (r Row) Sizes() []int {
	if r.Unit == "" {
		return []int{r.Small}
	}
	return []int{r.Small, r.Small * Growth}
}

// Has reports whether the row has any of the traits.
func (r Row) Has(t Trait) bool { return r.Traits&t != 0 }

// Lone reports whether the row uses a lone member instead of a cluster.
func (r Row) Lone() bool { return r.Interface == Embedded || r.Has(Starts) }

var (
	all        = []string{Strata, Etcd, Consul}
	withEtcd   = []string{Strata, Etcd}
	withConsul = []string{Strata, Consul}
	onlyStrata = []string{Strata}
)

// Rows lists all rows, grouped by interface.
var Rows = []Row{
	{Embedded, "put", "Write a value", 100, "bytes", withEtcd, put, 0},
	{Embedded, "get", "Read a value linearizably", 100, "bytes", withEtcd, get(strong), 0},
	{Embedded, "watch", "Write one of the watched values, and receive it", 10, "watches", withEtcd, watchOne, 0},
	{Embedded, "list", "List a directory with its values", 100, "keys", withEtcd, list(strong), 0},
	{Embedded, "lock", "Acquire and release one lock", 1, "callers", withEtcd, lock(shared), 0},
	{Embedded, "idle", "Follow services for an idle second", 10, "services", onlyStrata, idleServices, Idle},
	{Embedded, "start", "Start with no data, and write", 1, "", withEtcd, startEmbedded, Starts},

	{Go, "put", "Write a value", 100, "bytes", all, put, 0},
	{Go, "get", "Read a value linearizably", 100, "bytes", all, get(strong), 0},
	{Go, "get-local", "Read a configuration value", 100, "bytes", all, get(readonly), 0},
	{Go, "watch", "Write one of the watched values, and receive it", 10, "watches", all, watchOne, 0},
	{Go, "changes", "Write a value, and receive its old and new state", 200, "keys", withEtcd, deliverChange, Residue},
	{Go, "changes-replay", "Replay the changes after a cursor", 500, "changes", withEtcd, replay, Waits | Residue},
	{Go, "changes-log", "Write a value, with a change log against without one", 1, "", onlyStrata, putLogged, Uncounted | Residue},
	{Go, "changes-waiting", "Write a value, with 1,000 consumers of other paths against none", 1000, "", onlyStrata, putBesideConsumers, Uncounted | Residue},
	{Go, "list", "List a directory with its values", 100, "keys", all, list(strong), 0},
	{Go, "page", "List ten keys with their values", 200, "keys", withEtcd, page, 0},
	{Go, "lock", "Acquire and release one lock", 1, "callers", all, lock(shared), 0},
	{Go, "counter", "Increment one counter", 1, "callers", all, increment, 0},
	{Go, "eventual-put", "Write a value on an eventual route", 1, "callers", all, putEventual, 0},
	{Go, "eventual-create", "Create a key on an eventual route", 1, "callers", all, createEventual, Residue},
	{Go, "register", "Register and deregister an instance", 10, "instances", all, register, Waits},
	{Go, "lookup", "Load a service's instances, and start to watch them", 10, "instances", all, lookup, 0},
	{Go, "transport", "Call an instance through `discovery.Transport`", 10, "instances", onlyStrata, call, Uncounted},
	{Go, "idle", "Follow configuration values for an idle second", 10, "values", all, idleValues, Idle},

	{HTTP, "put", "Write a value", 100, "bytes", all, put, 0},
	{HTTP, "get", "Read a value linearizably", 100, "bytes", all, get(strong), 0},
	{HTTP, "txn", "Compare one key and write two, in a transaction", 100, "bytes", withEtcd, transact, 0},
	{HTTP, "watch", "Write a value in a watched directory, and receive it", 200, "keys", withEtcd, watchTree, 0},
	{HTTP, "history", "Read a configuration value linearizably", 1, "versions", all, getChanged, 0},
	{HTTP, "list", "List configuration values linearizably", 50, "keys", all, list(readonly), 0},
	{HTTP, "lock", "Acquire and release the caller's own lock, with a new session", 1, "callers", all, lock(separate), 0},
	{HTTP, "renew", "Renew a lock", 1, "locks", all, renewLock, 0},
	{HTTP, "renew-concurrent", "Renew the caller's own lock, with 50 callers", 50, "", all, renewLocks, 0},
	{HTTP, "expiring", "Write a new expiring value", 100, "bytes", all, expire, 0},
	{HTTP, "expiring-renew", "Renew an expiring value", 10, "values", all, renewValue, 0},
	{HTTP, "expiring-polled", "Renew an expiring value beside ten polls of its directory", 10, "values", withConsul, renewPolled, Residue},
	{HTTP, "register", "Register and deregister an instance", 10, "instances", all, register, Waits},
	{HTTP, "register-renew", "Renew a registration", 1, "instances", all, renewInstance, 0},
	{HTTP, "lookup", "List a service's instances", 10, "instances", all, lookup, 0},
	{HTTP, "polls", "Deliver a change to a long poll", 100, "polls", withConsul, watchAll, Uncounted | Residue},

	{DNS, "instances", "Resolve one service", 10, "instances", withConsul, resolveOne, Uncounted},
	{DNS, "services", "Resolve each service in turn", 50, "services", withConsul, resolveEach, Uncounted | Residue},

	{Commands, "put", "`set`", 100, "bytes", all, put, 0},
	{Commands, "get", "`get`", 100, "bytes", all, get(strong), 0},
	{Commands, "ls", "`ls -r`, with 20 directories", 200, "keys", all, listTree, 0},
	{Commands, "rm", "`rm -r`, with one directory", 100, "keys", all, deleteTree, 0},
	{Commands, "acl", "`acl get -r`, with 20 directories", 50, "keys", onlyStrata, listACLs, 0},
	{Commands, "release", "`config release apply`, with ten values", 1, "versions", onlyStrata, release, 0},
	{Commands, "sync", "`config sync` writes one change to a file", 10, "values", onlyStrata, syncChange, 0},
	{Commands, "start", "`serve` starts with no data, and accepts a write", 1, "", all, startServer, Starts},
	{Commands, "restart", "`serve` restarts, and accepts a write", 100, "keys", all, restartServer, Starts},
}
