package tree

import "strings"

// parented is what the server demands of a path before it looks for the parent: a slash is enough,
// wherever it stands.
func hasParent(p string) bool {
	return strings.IndexByte(p, '/') >= 0 && strings.IndexByte(p, 0) < 0
}

// special znodes cannot be deleted.
func isReserved(p string) bool {
	switch p {
	case "/", "/zookeeper", "/zookeeper/quota", ConfigPath:
		return true
	}
	return false
}

// ConfigPath is ZooKeeper's configuration znode. It follows from the membership: Configure writes
// it, clients do not.
const ConfigPath = "/zookeeper/config"
