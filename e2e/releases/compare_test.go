//go:build foreign && linux

package releases

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// tree maps a path to the JSON values "data", "stat" and "acl" of its znode.
type tree map[string]map[string]any

// decodeJSON returns the JSON values in text. Numbers keep their precision.
func decodeJSON(text string) (values []any, err error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for {
		var value any
		if err := decoder.Decode(&value); errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			return values, err
		}
		values = append(values, value)
	}
}

// asJSON converts a Go value to the form that decodeJSON returns.
func asJSON(t *testing.T, value any) any {
	text, err := json.Marshal(value)
	check(t, err)
	values, err := decodeJSON(string(text))
	check(t, err)
	return values[0]
}

// diff describes how the JSON value got differs from want. It allows additional object keys, and
// ignores the keys "index" and "cluster", which describe the running members and are not stored.
func diff(name string, got, want any) (differences []string) {
	switch want := want.(type) {
	case map[string]any:
		if got, ok := got.(map[string]any); ok {
			for _, key := range slices.Sorted(maps.Keys(want)) {
				if value, ok := got[key]; key == "index" || key == "cluster" {
					continue
				} else if ok {
					differences = append(differences, diff(name+"."+key, value, want[key])...)
				} else {
					differences = append(differences, name+"."+key+" is missing")
				}
			}
			return differences
		}
	case []any:
		if got, ok := got.([]any); ok && len(got) == len(want) {
			for i := range want {
				differences = append(differences, diff(fmt.Sprintf("%s[%d]", name, i), got[i], want[i])...)
			}
			return differences
		}
	}
	if reflect.DeepEqual(got, want) {
		return nil
	}
	return []string{fmt.Sprintf("%s = %.200s, want %.200s", name, fmt.Sprint(got), fmt.Sprint(want))}
}

// diffTree describes the znodes of want that are missing or different in got.
func diffTree(got, want tree) (differences []string) {
	for _, path := range slices.Sorted(maps.Keys(want)) {
		if znode, ok := got[path]; ok {
			differences = append(differences, diff(path, znode, want[path])...)
		} else {
			differences = append(differences, path+" is missing")
		}
	}
	return differences
}

func asError(differences []string) error {
	if len(differences) == 0 {
		return nil
	}
	return fmt.Errorf("%d differences:\n%s", len(differences),
		strings.Join(differences[:min(len(differences), 20)], "\n"))
}

// readTree returns the data and the Stat of the subtrees. It omits the data of large values, which
// exceeds the protocol's limit.
func readTree(t *testing.T, c *zktest.Client, roots ...string) tree {
	t.Helper()
	znodes, paths := tree{}, c.Walk(roots...)
	for i, response := range c.Read(jute.OpExists, paths...) {
		s := c.Stat(response)
		znodes[paths[i]] = map[string]any{"stat": asJSON(t, map[string]any{
			"czxid": s.Czxid, "mzxid": s.Mzxid, "pzxid": s.Pzxid, "ctime": s.Ctime, "mtime": s.Mtime,
			"version": s.Version, "cversion": s.Cversion, "aversion": s.Aversion,
			"owner": s.EphemeralOwner, "length": s.DataLength, "children": s.NumChildren,
		})}
	}
	paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "/large") })
	for i, response := range c.Read(jute.OpGetData, paths...) {
		znodes[paths[i]]["data"] = asJSON(t, response.Buffer())
	}
	return znodes
}

// readMember returns a member's whole tree, including the ACLs.
func readMember(t *testing.T, member *launch.Server) tree {
	t.Helper()
	return readWithACLs(t, zktest.Connect(t, member.ZK).Super(), "/")
}

// readWithACLs is like readTree, but includes the ACLs. It closes the client's session.
func readWithACLs(t *testing.T, c *zktest.Client, roots ...string) tree {
	t.Helper()
	c.MustCall(jute.OpSync, jute.AppendString(nil, "/"))
	znodes := readTree(t, c, roots...)
	paths := slices.Collect(maps.Keys(znodes))
	for i, response := range c.Read(jute.OpGetACL, paths...) {
		acl := [][]any{}
		for _, entry := range response.ACLs() {
			acl = append(acl, []any{entry.Perms, entry.Scheme.S, entry.ID})
		}
		znodes[paths[i]]["acl"] = asJSON(t, acl)
	}
	c.MustCall(jute.OpCloseSession, nil)
	return znodes
}

// awaitTree waits until a member has exactly the znodes in want. After a start, the eventual tier
// needs some time to converge.
func (w *workspace) awaitTree(when string, member *launch.Server, want tree) {
	w.t.Helper()
	description := fmt.Sprintf("%s: %s has the stored znodes", when, member)
	polltest.UntilNoError(w.t, description, 5*pollInterval, waitTimeout/3, func() error {
		got := readMember(w.t, member)
		differences := diffTree(got, want)
		for path := range got {
			if want[path] == nil {
				differences = append(differences, path+" is unexpected")
			}
		}
		return asError(differences)
	})
}

func checksum(value string) string {
	return fmt.Sprintf("%d bytes, sha256 %x", len(value), sha256.Sum256([]byte(value)))
}

// answer returns the JSON values that a command prints, or the checksum of other output.
func (w *workspace) answer(line string) any {
	w.t.Helper()
	output := w.run("%s", line)
	if !strings.HasSuffix(line, "-o json") {
		return checksum(output)
	}
	values, err := decodeJSON(output)
	check(w.t, err)
	return values
}

func hasAnyPrefix(s string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s, p) })
}

// checkAnswers repeats the recorded commands, except those with one of the prefixes in skip.
func (w *workspace) checkAnswers(when string, skip ...string) {
	w.t.Helper()
	for line, want := range w.want.Answers {
		if hasAnyPrefix(line, skip...) {
			continue
		}
		compare := func() error { return asError(diff("output", w.answer(line), want)) }
		if strings.HasPrefix(line, "limit list") { // a ready member may still be loading its limits
			polltest.UntilNoError(w.t, when+": strata "+line, pollInterval, waitTimeout, compare)
		} else if err := compare(); err != nil {
			w.t.Errorf("%s: strata %s: %v", when, line, err)
		}
	}
}
