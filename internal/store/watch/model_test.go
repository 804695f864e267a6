package watch

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// model is a naive reference implementation of Hub.
type model map[*counter]map[string]scopes

func (m model) add(w *counter, path string, s scopes) {
	if m[w] == nil {
		m[w] = make(map[string]scopes)
	}
	m[w][path] |= s
}

func (m model) fire(t tiers.EventType, path string) (notified []*counter) {
	oneShot, matching := matched(t)
	for w, on := range m {
		notify := on[path]&matching != 0
		for up := parent(path); up != "" && matching&recursive != 0; up = parent(up) {
			notify = notify || on[up]&recursive != 0
		}
		if notify {
			notified = append(notified, w)
		}
		on[path] &^= oneShot
	}
	return notified
}

func (m model) counts() (watchers, paths, watches int) {
	seen := make(map[string]bool)
	for _, on := range m {
		some := 0
		for path, has := range on {
			if has != 0 {
				seen[path] = true
				some += has.len()
			}
		}
		if some > 0 {
			watchers++
		}
		watches += some
	}
	return watchers, len(seen), watches
}

// The test covers both watchers with many watches and paths with many watchers.
func TestHubMatchesModel(t *testing.T) {
	paths := []string{"/", "/a", "/a/b", "/a/b/c", "/d"}
	for i := range 2 * mapThreshold {
		paths = append(paths, "/a/"+string(rune('p'+i)))
	}
	kinds := []tiers.Scope{tiers.ScopeData, tiers.ScopeData, tiers.ScopeChildren,
		tiers.ScopePersistent, tiers.ScopeRecursive}
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 5))
		h, m, ws := New(), make(model), make([]*counter, 6)
		for i := range ws {
			ws[i] = new(counter)
		}
		for step := range 2000 {
			w, path, scope := ws[r.IntN(len(ws))], paths[r.IntN(len(paths))], kinds[r.IntN(len(kinds))]
			switch r.IntN(20) {
			case 0:
				had := false
				for _, has := range m[w] {
					had = had || has != 0
				}
				if h.Remove("", tiers.ScopeAny, w) != had {
					t.Fatalf("seed %d step %d: Remove of all watches = %v, want %v",
						seed, step, !had, had)
				}
				delete(m, w)
			case 1, 2, 3:
				if scope == tiers.ScopeRecursive {
					scope = tiers.ScopeAny
				}
				had := m[w][path]&scopesOf(scope) != 0
				if h.Remove(path, scope, w) != had || h.Has(path, scope, w) {
					t.Fatalf("seed %d step %d: Remove(scope %d, %s) must return %v and leave no such watch",
						seed, step, scope, path, had)
				}
				if had {
					m[w][path] &^= scopesOf(scope)
				}
			case 4, 5, 6:
				ev := tiers.Event{Type: tiers.EventType(1 + r.IntN(4)), Path: path}
				notified := m.fire(ev.Type, path)
				h.Fire(ev)
				for i, w := range ws {
					want := int64(0)
					if slices.Contains(notified, w) {
						want = 1
					}
					if w.n.Swap(0) != want {
						t.Fatalf("seed %d step %d: %v %s: wrong event count for watcher %d, want %d",
							seed, step, ev.Type, path, i, want)
					}
				}
			default:
				h.Add(path, scope, w)
				m.add(w, path, scopesOf(scope))
			}
			a, b, c := h.Stats()
			if x, y, z := m.counts(); a != x || b != y || c != z {
				t.Fatalf("seed %d step %d: %d watchers, %d paths, %d watches; want %d, %d, %d",
					seed, step, a, b, c, x, y, z)
			}
		}
	}
}

// parent returns the parent of path, or "" for the root.
func parent(path string) string {
	if path == "/" {
		return ""
	}
	if i := strings.LastIndexByte(path, '/'); i > 0 {
		return path[:i]
	}
	return "/"
}
