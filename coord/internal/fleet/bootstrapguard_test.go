package fleet

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// newSurvey parses entries such as "api=10.0.0.1:1>a,10.0.0.2:1", in which instance a responds at
// the first address of the name api, and the second address is silent.
func newSurvey(entries string) *joinSurvey {
	s := &joinSurvey{responders: make(map[string]string), failures: make(map[string]error)}
	for text := range strings.FieldsSeq(entries) {
		name, addrs, _ := strings.Cut(text, "=")
		entry := joinEntry{name: name}
		for item := range strings.SplitSeq(addrs, ",") {
			addr, responder, responds := strings.Cut(item, ">")
			if responds {
				s.responders[addr] = responder
			} else {
				s.failures[addr] = errors.New("connection refused")
			}
			entry.addrs = append(entry.addrs, addr)
		}
		s.set.entries = append(s.set.entries, entry)
		s.set.addrs = sortedUnion(s.set.addrs, entry.addrs)
	}
	return s
}

func TestBootstrapRequiresEveryHostInJoin(t *testing.T) {
	for _, c := range []struct {
		name, join string
		expect     int
		want       string // a part of the error, or empty for none
	}{
		{"all respond", "=1:1>a =2:1>b =3:1>c", 0, ""},
		{"a majority responds", "=1:1>a =2:1>b =3:1", 0, "address 3:1, which"},
		{"the cause is reported", "=1:1", 0, "connection refused"},
		{"an alias does not stand in for a silent host", "=1:1>a x=2:1>a =3:1", 0, "address 3:1,"},
		{"two names of one host", "x=1:1>a y=1:1>a z=2:1>a", 0, ""},
		{"aliases count once", "x=1:1>a y=2:1>a", 2, "belong to only 1 of the 2 instances"},
		{"DNS lists too few hosts", "api=1:1>a,2:1>b", 3, "only 2 of the 3 instances"},
		{"a multihomed host", "x=1:1>a,2:1>a", 0, ""},
		{"a multihomed host that listens on IPv4", "x=1:1>a,2:1>a,[1]:1", 0, ""},
		{"one new instance at each name", "x=1:1,2:1>a y=3:1,4:1>b", 0, "1:1 (x), 3:1 (y),"},
		{"a silent multihomed host", "x=1:1>a y=2:1,3:1", 0, "address 2:1 (y), 3:1 (y),"},
		{"a name of several instances", "x=1:1>a,2:1>b,3:1", 0, "address 3:1 (x),"},
		{"a service that began with one instance", "api=1:1,2:1>b", 1, "address 1:1 (api),"},
		{"localhost", "localhost=1:1>a,[1]:1,[2]:1 localhost=1:2>b,[1]:2,[2]:2", 2, ""},
		{"dual stack", "api=1:1>a,2:1>b,[1]:1>a,[2]:1>b", 2, ""},
		{"dual stack counts once", "api=1:1>a,[1]:1>a", 2, "belong to only 1 of the 2 instances"},
		{"listeners on IPv4", "api=1:1>a,2:1>b,[1]:1,[2]:1", 2, ""},
		{"several IPv6 addresses per IPv4 listener", "api=1:1>a,[1]:1,[2]:1", 1, ""},
		{"listeners on IPv6", "api=1:1,2:1,[1]:1>a,[2]:1>b", 2, ""},
		{"listeners on either", "api=1:1>a,2:1,[1]:1,[2]:1>b", 2, ""},
		{"a silent IPv4 listener", "api=1:1>a,2:1,[1]:1,[2]:1", 1, "address 2:1 (api),"},
		{"a silent IPv6 listener", "api=1:1,2:1,[1]:1>a,[2]:1", 1, "address [2]:1 (api),"},
		{"a silent host with only IPv6", "api=1:1>a,2:1>b,[1]:1>a,[3]:1,[4]:1", 2, "[3]:1 (api)"},
		{"a long list", "=1 =2 =3 =4 =5 =6 =7 =8 =9 =10", 0, "7, 8 and 2 more,"},
	} {
		err := newSurvey(c.join).check(c.expect)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: check(%d) of %q = %v, want %q", c.name, c.expect, c.join, err, c.want)
		}
	}
}

func TestBootstrapRequiresEveryNameToResolve(t *testing.T) {
	s := newSurvey("x=1:1>a")
	s.set.err = errors.New("resolve x: timeout")
	if err := s.check(0); !errors.Is(err, s.set.err) {
		t.Errorf("check = %v, want the error of the lookup", err)
	}
}

func TestBootstrapIsVetoedBeforeFirstCheck(t *testing.T) {
	if !new(bootstrapState).vetoed() {
		t.Error("vetoed = false, want true")
	}
}

func TestFoundersAreSpreadOverZones(t *testing.T) {
	for all, want := range map[string]string{
		"a1 a2 a3 b4 b5 c6": "a1 b4 c6",
		"a1 a2 a3 b5":       "a1 a2 b5",
		"b4 a3":             "a3 b4",
	} {
		seeds := make(map[string]seed)
		for name := range strings.FieldsSeq(all) {
			seeds[name] = seed{Name: name, Zone: name[:1]}
		}
		var names []string
		for _, f := range chooseFounders(3, seeds) {
			names = append(names, f.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("chooseFounders(%s) = %q, want %q", all, got, want)
		}
	}
}
