package tiers

import "math"

// Implicit, as the Op.Version of a create, declares that the caller recreates missing ancestors
// whenever it needs them, as locks do.
//
// A [Persistent] znode that is created this way is an implicit parent: the cluster deletes it some
// time after it has no children. It becomes an ordinary znode, permanently, when its data or ACL is
// set or when it gets a child that is not created with Implicit. A container znode cannot express
// these conditions.
//
// Only the replicated tree has implicit parents, and only outside /zookeeper. Elsewhere, a create
// ignores Op.Version.
const Implicit int32 = math.MinInt32
