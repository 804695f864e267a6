package main

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestSlowTestsAreFoundThroughHelpers(t *testing.T) {
	const qualifier = "longtest." // the stage "slow" searches the sources for its calls
	got, err := slowTests(fstest.MapFS{
		"a_test.go": {Data: []byte(`package p
			func TestDirect(t *testing.T) { ` + qualifier + `Slow(t) }
			func TestThroughMethod(t *testing.T) { new(cluster).run() }
			func FuzzThroughVariable(f *testing.F) { f.Add(size) }
			func TestQuick(t *testing.T) { var rounds = 1; ` + qualifier + `Pick(rounds, 2) }`)},
		"b_test.go": {Data: []byte(`package p
			var size = ` + qualifier + `PickQuick[int](1, 2)
			func (c *cluster) run() { eachCase() }
			func eachCase() { var rounds = ` + qualifier + `Level1() }`)},
	})
	want := []string{"FuzzThroughVariable", "TestDirect", "TestThroughMethod"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("slowTests = %v, %v, want %v", got, err, want)
	}
}
