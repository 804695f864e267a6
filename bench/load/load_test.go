package load

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"
)

func TestSpecArg(t *testing.T) {
	want := Spec{Kind: "closed", Op: "set", Servers: []string{"127.0.0.1:1"}, Sessions: 3, Duration: time.Second, Rate: 1.5}
	arg, err := want.Arg()
	if err != nil {
		t.Fatal(err)
	}
	got, err := ParseSpec(arg)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := ParseSpec("{"); err == nil {
		t.Error("half a spec is read")
	}
}

// within tells whether a is b, to two digits.
func within(a, b time.Duration) bool { return math.Abs(float64(a-b)) <= 0.01*float64(b) }

func TestLatency(t *testing.T) {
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
		t.Errorf("%d durations", got.Count())
	}
	for q, want := range map[float64]time.Duration{0.5: 500 * time.Millisecond, 0.99: 990 * time.Millisecond, 0.999: 999 * time.Millisecond, 1: time.Second} {
		if d := got.At(q); !within(d, want) {
			t.Errorf("%v of all: %v, want %v", q, d, want)
		}
	}
	if _, err := DecodeLatency("nothing of the kind"); err == nil {
		t.Error("noise is read")
	}
}

func TestLatencyOutOfRange(t *testing.T) {
	l := NewLatency()
	l.Add(-time.Second)
	l.Add(time.Hour)
	if l.Count() != 2 || l.At(0.5) > time.Microsecond || !within(l.At(1), time.Duration(longest)) {
		t.Errorf("%d: %v, %v", l.Count(), l.At(0.5), l.At(1))
	}
}

func TestOut(t *testing.T) {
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
		t.Errorf("%+v, %v", mark, err)
	}
	if err := dec.Decode(&result); err != nil || result.Result == nil || result.Result.Count != 1 {
		t.Fatalf("%+v, %v", result, err)
	}
	if got, err := DecodeLatency(result.Result.Latency); err != nil || got.Count() != 1 {
		t.Errorf("%v", err)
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
			t.Errorf("%q is read but not written: %q, %v", s, arg, err)
		}
	})
}
