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

// storyCounter numbers the stories' root znodes, so that all servers use the same paths.
var storyCounter int

// frameCounts counts the frames from ZooKeeper: responses by error code, and others by kind.
var frameCounts = map[string]int{}

// runStory runs s against ZooKeeper and all targets concurrently, and returns each target's
// differences from ZooKeeper.
func runStory(s *Story) ([][]Difference, error) {
	storyCounter++
	root := fmt.Sprintf("/story%06d", storyCounter)
	transcripts, errs := make([]*Transcript, len(targets)), make([]error, len(targets))
	var running sync.WaitGroup
	for i, t := range targets {
		running.Go(func() { transcripts[i], errs[i] = t.Play(s, root) })
	}
	zkTranscript, err := zooKeeper.Play(s, root)
	running.Wait()
	if err != nil {
		return nil, fmt.Errorf("ZooKeeper: %w", err)
	}
	differences := make([][]Difference, len(targets))
	for i, t := range targets {
		if errs[i] != nil {
			return nil, fmt.Errorf("%s: %w", t.name, errs[i])
		}
		differences[i] = Compare(s, zkTranscript, transcripts[i])
	}
	for _, h := range zkTranscript.Heard {
		for _, f := range h.Frames {
			if f.Kind == "reply" {
				frameCounts["err "+f.Fields[1].Text]++
			} else {
				frameCounts[f.Kind]++
			}
		}
	}
	return differences, nil
}

var (
	firstSeed  = flag.Uint64("compare.seed", 1, "first seed of TestRandomRequestsMatchZooKeeper")
	storyCount = flag.Int("compare.stories", 60,
		"number of stories in TestRandomRequestsMatchZooKeeper")
	storyLength = flag.Int("compare.lines", 50, "number of lines in each random story")
)

// Random request scripts (stories) run against both ZooKeeper and Strata. A script whose results
// differ is minimized.
func TestRandomRequestsMatchZooKeeper(t *testing.T) {
	clear(frameCounts)
	defer func() { t.Log(frameCounts) }()
	for seed := *firstSeed; seed < *firstSeed+uint64(*storyCount); seed++ {
		unexpected := func(s *Story) [][]Difference {
			ds, err := runStory(s)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			for i, target := range targets {
				ds[i] = target.newLedger().Unexpected(ds[i])
			}
			return ds
		}
		s := Random(seed, *storyLength)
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

// TestScriptedRequestsMatchZooKeeper runs the stories in stories/*.txt.
func TestScriptedRequestsMatchZooKeeper(t *testing.T) {
	var ledgers []*Ledger
	for _, target := range targets {
		ledgers = append(ledgers, target.newLedger())
	}
	files, err := filepath.Glob("stories/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no story files: %v", err)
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
					ds, err := runStory(&stories[i])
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
