package refusals

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// A route with the option allow-locks accepts these kinds of transactions.
const (
	lockOperation  = "lock"
	queueOperation = "queue"
)

// operationOf names the kind of a refused transaction. The result contains no text of the client.
func operationOf(txn *tiers.Txn) string {
	op := txn.SingleOp()
	switch {
	case op == nil:
		return "multi"
	case op.Kind == tiers.OpCreate && locknames.MatchEnqueue(op.Path, op.Mode):
		return queueOperation
	case op.Kind == tiers.OpCreate && locknames.MatchCreate(op.Path, op.Mode):
		return lockOperation
	case op.Kind == tiers.OpSetData, op.Kind == tiers.OpSetACL, op.Kind == tiers.OpDelete:
		return "conditional " + op.Kind.String()
	}
	return op.Kind.String()
}

// clientOf returns the address, identity and tag of a client, without secrets.
func clientOf(from traffic.Caller, caller []tiers.Identity) string {
	address, identity, tag := "", "", from.Tag
	if from.Client.IsValid() {
		address = from.Client.Addr().String()
	}
	for _, id := range caller {
		switch id.Scheme {
		case "ip":
			address = cmp.Or(address, id.ID)
		case "tag":
			tag = cmp.Or(tag, id.ID)
		default:
			identity = cmp.Or(identity, id.Name())
		}
	}
	name := cmp.Or(address, "a Go application")
	if details := strings.TrimSpace(identity + " " + tag); details != "" {
		name += " (" + details + ")"
	}
	return strings.Clone(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, name[:min(len(name), maxText)]))
}

// pathsByDirectory returns the directories that need a strong route for txn to be accepted, each
// with one path that txn uses there.
func pathsByDirectory(routes []routing.Route, txn *tiers.Txn) map[string]string {
	paths := make(map[string]string)
	add := func(path string) {
		route := clusterconf.Lookup(routes, path)
		if route.Tier != routing.TierEventual || !tiers.ValidPath(path) || len(paths) == maxEntries {
			return
		}
		if limit := len(route.Prefix) + maxText; len(path) > limit {
			path = tiers.ParentPath(path[:limit])
		}
		paths[directoryOf(route.Prefix, path)] = path
	}
	for i := range txn.Ops {
		op := &txn.Ops[i]
		path := op.Path
		if op.Kind == tiers.OpCreate && (op.Mode.IsSequential() || op.Mode.IsEphemeral()) {
			// Such a znode cannot be the prefix of a route.
			path = path[:max(strings.LastIndexByte(path, '/'), 0)]
		}
		// The leases of a kazoo semaphore are next to its lock, and must move with it.
		if leases, ok := strings.CutSuffix(path, locknames.SemaphoreSuffix); ok {
			add(leases)
		}
		add(cmp.Or(path, "/"))
	}
	return paths
}

// directoryOf returns the child of a route's prefix that contains path. That is usually the root of
// one application, which must move as a whole because transactions cannot span tiers. If a command
// cannot name the child, directoryOf returns the prefix.
func directoryOf(prefix, path string) string {
	if path == prefix {
		return prefix
	}
	parent := strings.TrimSuffix(prefix, "/") + "/"
	name, _, _ := strings.Cut(strings.TrimPrefix(path, parent), "/")
	if strings.ContainsFunc(name, func(r rune) bool { return r == '=' || !unicode.IsPrint(r) }) {
		return prefix
	}
	return parent + name
}
