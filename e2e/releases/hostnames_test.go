//go:build foreign && linux

package releases

import (
	"strconv"
	"strings"
	"testing"
)

// byName replaces the IP address in a loopback address with a host name.
func byName(addr string) string { return strings.Replace(addr, "127.0.0.1", "localhost", 1) }

// All members have moved while they were stopped, so only the saved names lead to them. The test
// cannot change DNS, and instead replaces the ports that were saved with the names.
func TestMembersFollowHostNamesSavedByEarlierReleases(t *testing.T) {
	hasHostNames := func(f *fixture) bool { return f.hostNames }
	forEachFixture(t, hasHostNames, func(t *testing.T, w *workspace) {
		var binds, moves []string
		for _, stored := range w.want.Addresses {
			bind := freeAddr(t)
			binds = append(binds, bind)
			moves = append(moves, strconv.Quote(byName(stored)), strconv.Quote(byName(bind)))
		}
		for _, name := range w.want.Members {
			file := w.cluster + "/" + name + "/eventual/hostnames.json"
			saved := w.read(file)
			moved := strings.NewReplacer(moves...).Replace(saved)
			if moved == saved {
				t.Fatalf("%s = %q, want the names of the members", file, saved)
			}
			w.write(file, moved)
		}

		w.advertiseNames = true
		w.join = w.want.Addresses // no member listens there any longer
		for _, member := range w.startMembers(w.cluster, w.want.Members, binds) {
			w.awaitTree("after the move", member, w.want.Znodes)
		}
	})
}
