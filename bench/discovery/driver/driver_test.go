package driver

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
)

// fakeRegistry is an in-memory System.
type fakeRegistry struct {
	mu       sync.Mutex
	services map[string]map[string]string // addresses by service and ID; guarded by mu
	onChange []func()                     // guarded by mu
	closed   int                          // the number of closed callers; guarded by mu
}

func (r *fakeRegistry) Servers() int                                      { return 3 }
func (r *fakeRegistry) Registrar(context.Context, int) (Registrar, error) { return r, nil }

func (r *fakeRegistry) Caller(
	_ context.Context, _ int, service string, onChange func(),
) (Caller, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.onChange = append(r.onChange, onChange)
	return &fakeCaller{r, service}, nil
}

func (r *fakeRegistry) set(i Instance, addr string, wantExisting bool) error {
	r.mu.Lock()
	s := r.services[i.Service]
	if s == nil {
		s = make(map[string]string)
		r.services[i.Service] = s
	}
	if (s[i.ID()] != "") != wantExisting {
		r.mu.Unlock()
		return errors.New("instance exists unexpectedly or is missing")
	}
	if s[i.ID()] = addr; addr == "" {
		delete(s, i.ID())
	}
	all := r.onChange
	r.mu.Unlock()
	for _, onChange := range all {
		onChange()
		onChange() // a duplicate notification must count only once
	}
	return nil
}

func (r *fakeRegistry) Register(_ context.Context, i Instance) error {
	return r.set(i, i.Addr(), false)
}
func (r *fakeRegistry) Change(_ context.Context, i Instance) error { return r.set(i, i.Addr(), true) }
func (r *fakeRegistry) Remove(_ context.Context, i Instance) error { return r.set(i, "", true) }

type fakeCaller struct {
	*fakeRegistry
	service string
}

func (f *fakeCaller) Addr(id string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.services[f.service][id]
}

func (f *fakeCaller) Len() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.services[f.service])
}

func (f *fakeCaller) Lookup(context.Context, int) error { return nil }

func (f *fakeCaller) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed++
	return nil
}

func TestRunRespondsToEveryCommand(t *testing.T) {
	r := &fakeRegistry{services: make(map[string]map[string]string)}
	commands := []string{"open 5 70", "add 70", "change 70", "change 3", "drop 70", "drop 3",
		"lookup 9", "close", "fill 200", "clear", "fill 100"}
	var out strings.Builder
	err := Run(t.Context(), r, strings.NewReader(strings.Join(commands, "\n")), &out)
	if err != nil {
		t.Fatal(err)
	}
	responses := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(responses) != len(commands)+1 || responses[0] != "ready" {
		t.Fatalf("responses = %q, want ready and one per command", responses)
	}
	resultCounts := map[string]int{"add": 1, "change": 1, "drop": 1, "lookup": 1, "fill": 2}
	for n, response := range responses[1:] {
		verb, _, _ := strings.Cut(commands[n], " ")
		words := strings.Fields(response)
		if words[0] != verb || len(words) != 1+resultCounts[verb] {
			t.Errorf("response to %s = %q, want %d durations", commands[n], response, resultCounts[verb])
		}
	}
	if len(r.services[watchedService]) != 69 || len(r.services[bulkService]) != 100 || r.closed != 5 {
		t.Errorf("watched instances, bulk instances, closed callers = %d, %d, %d; want 69, 100, 5",
			len(r.services[watchedService]),
			len(r.services[bulkService]), r.closed)
	}
	for _, invalid := range []string{"add", "add x", "dance", ""} {
		if err := Run(t.Context(), r, strings.NewReader(invalid+"\n"), &out); err == nil {
			t.Errorf("command %q succeeded, want an error", invalid)
		}
	}
}
