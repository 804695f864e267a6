package tree

import "strings"

// hasParent performs ZooKeeper's minimal check before it looks up a path's parent: the path must
// contain a slash, at any position, and no NUL byte.
func hasParent(p string) bool {
	return strings.IndexByte(p, '/') >= 0 && strings.IndexByte(p, 0) < 0
}

// isReserved reports whether p is one of the built-in znodes, which cannot be deleted.
func isReserved(p string) bool {
	switch p {
	case "/", "/zookeeper", "/zookeeper/quota", ConfigPath:
		return true
	}
	return false
}

// ConfigPath is ZooKeeper's configuration znode, which lists the members. Only Configure writes its
// data; clients cannot.
const ConfigPath = "/zookeeper/config"
