package config_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnChangeReportsEachValidValue(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v := bind(t, n)
		defer v.Close()
		var mu sync.Mutex
		var seen []string
		n.write(t, `{"checkout":`) // invalid, so it is not reported
		v.OnChange(func(f features) {
			mu.Lock()
			seen = append(seen, f.Checkout)
			mu.Unlock()
			if f.Checkout == "b" {
				if err := v.Set(t.Context(), features{Checkout: "c"}); err != nil {
					t.Error(err)
				}
			}
		})
		n.write(t, `{"checkout":"a"}`)
		n.write(t, `{"checkout":"b"}`)
		mu.Lock()
		defer mu.Unlock()
		if fmt.Sprint(seen) != "[a b c]" {
			t.Errorf("OnChange was called with %v", seen)
		}
	})
}

// A blocked subscriber delays neither the value nor other subscribers, and Close stops waiting for
// it.
func TestSlowSubscriberBlocksNoOthers(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v := bind(t, n)
		release := make(chan struct{})
		var mu sync.Mutex
		seen := make(map[string][]string)
		follow := func(name string, wait <-chan struct{}) {
			v.OnChange(func(f features) {
				mu.Lock()
				seen[name] = append(seen[name], f.Checkout)
				mu.Unlock()
				<-wait
			})
		}
		quick := make(chan struct{})
		close(quick)
		follow("slow", release)
		follow("quick", quick)
		for _, checkout := range []string{"a", "b", "c"} {
			n.write(t, `{"checkout":"`+checkout+`"}`)
			wantValue(t, v, checkout, nil)
		}
		release <- struct{}{}
		synctest.Wait()
		start := time.Now()
		v.Close()
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("Close took %v, want at most 2s", took)
		}
		close(release)
		v.Wait()
		if got := fmt.Sprint(seen); got != "map[quick:[a b c] slow:[a c]]" {
			t.Errorf("the subscribers saw %v, want map[quick:[a b c] slow:[a c]]", got)
		}
	})
}
