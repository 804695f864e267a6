package load

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"
)

func TestSpecSurvivesEncoding(t *testing.T) {
	want := Spec{Kind: "closed", Op: "set", Servers: []string{"127.0.0.1:1"}, Sessions: 3,
		Duration: time.Second, Rate: 1.5}
	arg, err := want.Arg()
	if err != nil {
		t.Fatal(err)
	}
	got, err := ParseSpec(arg)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ParseSpec = %+v, %v; want %+v", got, err, want)
	}
	if _, err := ParseSpec("{"); err == nil {
		t.Error("ParseSpec of truncated JSON succeeded, want an error")
	}
}

// within reports whether a is within 1% of b.
func within(a, b time.Duration) bool { return math.Abs(float64(a-b)) <= 0.01*float64(b) }

func TestLatencyQuantilesSurviveMergeAndEncoding(t *testing.T) {
	all, other := NewLatency(), NewLatency()
	for i := 1; i <= 500; i++ {
		all.Add(time.Duration(i) * time.Millisecond)
		other.Add(time.Duration(i+500) * time.Millisecond)
	}
	all.Merge(other)
	text, err := all.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeLatency(text)
	if err != nil {
		t.Fatal(err)
	}
	if got.Count() != 1000 {
		t.Errorf("Count = %d, want 1000", got.Count())
	}
	for q, want := range map[float64]time.Duration{0.5: 500 * time.Millisecond,
		0.99: 990 * time.Millisecond, 0.999: 999 * time.Millisecond, 1: time.Second} {
		if d := got.At(q); !within(d, want) {
			t.Errorf("At(%v) = %v, want %v", q, d, want)
		}
	}
	if _, err := DecodeLatency("not a histogram"); err == nil {
		t.Error("DecodeLatency of invalid text succeeded, want an error")
	}
}

func TestLatencyClampsOutOfRangeValues(t *testing.T) {
	l := NewLatency()
	l.Add(-time.Second)
	l.Add(time.Hour)
	if l.Count() != 2 || l.At(0.5) > time.Microsecond || !within(l.At(1), time.Duration(longest)) {
		t.Errorf("count, median, maximum = %d, %v, %v; want 2, 1ns, 100s", l.Count(), l.At(0.5), l.At(1))
	}
}

func TestOutWritesMarksAndResults(t *testing.T) {
	var b bytes.Buffer
	o, l := NewOut(&b), NewLatency()
	l.Add(time.Millisecond)
	if err := o.Mark(MarkBegin); err != nil {
		t.Fatal(err)
	}
	if err := o.Result(Result{Count: 1}, l); err != nil {
		t.Fatal(err)
	}
	dec := json.NewDecoder(&b)
	var mark, result Line
	if err := dec.Decode(&mark); err != nil || mark.Mark != MarkBegin || mark.Result != nil {
		t.Errorf("first line = %+v, %v; want a begin mark", mark, err)
	}
	if err := dec.Decode(&result); err != nil || result.Result == nil || result.Result.Count != 1 {
		t.Fatalf("second line = %+v, %v; want a result with count 1", result, err)
	}
	if got, err := DecodeLatency(result.Result.Latency); err != nil || got.Count() != 1 {
		t.Errorf("DecodeLatency: error %v, want a histogram with one value", err)
	}
}

func FuzzParseSpec(f *testing.F) {
	f.Add(`{"Kind":"closed","Sessions":3}`)
	f.Fuzz(func(t *testing.T, s string) {
		spec, err := ParseSpec(s)
		if err != nil {
			return
		}
		if arg, err := spec.Arg(); err != nil {
			t.Errorf("Arg of parsed spec %q = %q, %v; want no error", s, arg, err)
		}
	})
}
