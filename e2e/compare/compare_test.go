//go:build foreign

package compare

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// counter numbers the znodes of stories, so that both servers have the same.
var counter int

// heard counts what ZooKeeper has said: replies by their code, and other frames.
var heard = map[string]int{}

// stage plays s to ZooKeeper and to all targets concurrently, and returns each target's differences
// from ZooKeeper.
func stage(s *Story) ([][]Difference, error) {
	counter++
	root := fmt.Sprintf("/story%06d", counter)
	own, errs := make([]*Transcript, len(targets)), make([]error, len(targets))
	var playing sync.WaitGroup
	for i, t := range targets {
		playing.Go(func() { own[i], errs[i] = t.Play(s, root) })
	}
	theirs, err := real.Play(s, root)
	playing.Wait()
	if err != nil {
		return nil, fmt.Errorf("ZooKeeper: %w", err)
	}
	differences := make([][]Difference, len(targets))
	for i, t := range targets {
		if errs[i] != nil {
			return nil, fmt.Errorf("%s: %w", t.name, errs[i])
		}
		differences[i] = Compare(s, theirs, own[i])
	}
	for _, h := range theirs.Heard {
		for _, f := range h.Frames {
			if f.Kind == "reply" {
				heard["err "+f.Fields[1].Text]++
			} else {
				heard[f.Kind]++
			}
		}
	}
	return differences, nil
}

var (
	firstSeed = flag.Uint64("compare.seed", 1, "first seed of TestRandom")
	howMany   = flag.Int("compare.stories", 60, "stories of TestRandom")
	howLong   = flag.Int("compare.lines", 50, "lines of each of them")
)

// TestRandom plays random stories, and shortens those in which the servers differ.
func TestRandom(t *testing.T) {
	clear(heard)
	defer func() { t.Log(heard) }()
	for seed := *firstSeed; seed < *firstSeed+uint64(*howMany); seed++ {
		unexpected := func(s *Story) [][]Difference {
			ds, err := stage(s)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			for i, target := range targets {
				ds[i] = target.newLedger().Unexpected(ds[i])
			}
			return ds
		}
		s := Random(seed, *howLong)
		ds := unexpected(s)
		i := slices.IndexFunc(ds, func(ds []Difference) bool { return len(ds) > 0 })
		if i < 0 {
			continue
		}
		first := ds[i][0]
		same := func(d Difference) bool { return d.Like(&first) }
		short := Shrink(s, func(s *Story) bool { return slices.ContainsFunc(unexpected(s)[i], same) })
		t.Errorf("%s: %s%v", targets[i].name, short.Text(), first)
		if t.Failed() && seed > *firstSeed+20 {
			break
		}
	}
}

// TestStories plays all stories.
func TestStories(t *testing.T) {
	var ledgers []*Ledger
	for _, target := range targets {
		ledgers = append(ledgers, target.newLedger())
	}
	files, err := filepath.Glob("stories/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		stories, err := ParseStories(string(text))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			for i := range stories {
				t.Run(stories[i].Name, func(t *testing.T) {
					ds, err := stage(&stories[i])
					if err != nil {
						t.Fatal(err)
					}
					for n, target := range targets {
						for _, d := range ledgers[n].Unexpected(ds[n]) {
							t.Errorf("%s: %v", target.name, d)
						}
					}
				})
			}
		})
	}
	if only := flag.Lookup("test.run"); only.Value.String() == "" && !t.Failed() {
		for n, target := range targets {
			for _, e := range ledgers[n].Unmet() {
				t.Errorf("%s: an expected difference no longer occurs, remove it: %+v", target.name, e)
			}
		}
	}
}
