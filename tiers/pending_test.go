package tiers_test

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// A Pending stores its Receipt field by field, so this test fails if a new field is overlooked.
func TestPendingPreservesEachReceiptField(t *testing.T) {
	var want tiers.Receipt
	var check func(name string, v reflect.Value)
	check = func(name string, v reflect.Value) {
		switch {
		case v.Kind() == reflect.Struct:
			for field, value := range v.Fields() {
				check(name+"."+field.Name, value)
			}
			return
		case v.Kind() == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		default:
			v.Set(reflect.ValueOf(1).Convert(v.Type()))
		}
		if got, _, _ := tiers.Completed(want, nil).Result(); !reflect.DeepEqual(got, want) {
			t.Errorf("with only %s set, Result() = %+v, want %+v", name, got, want)
		}
		v.SetZero()
	}
	check("Receipt", reflect.ValueOf(&want).Elem())
}

func TestPendingCompletesOnce(t *testing.T) {
	p := new(tiers.Pending)
	if _, _, done := p.Result(); done {
		t.Error("Result reported done before Complete")
	}
	var order []int
	p.Then(func(tiers.Receipt, error) { order = append(order, 1) })
	p.Then(func(r tiers.Receipt, err error) {
		order = append(order, 2)
		if r.Zxid != 7 || !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("callback got %+v, %v; want zxid 7 and ErrNoNode", r, err)
		}
	})
	select {
	case <-p.Done():
		t.Error("Done was closed before Complete")
	default:
	}
	if !p.Complete(tiers.Receipt{Zxid: 7}, tiers.ErrNoNode) || p.Complete(tiers.Receipt{Zxid: 8}, nil) {
		t.Error("Complete must return true only on the first call")
	}
	<-p.Done()
	p.Then(func(tiers.Receipt, error) { order = append(order, 3) })
	if len(order) != 3 || order[0] != 1 || order[1] != 2 || order[2] != 3 {
		t.Errorf("callback order = %v, want [1 2 3]", order)
	}
	if r, err := p.Wait(t.Context()); r.Zxid != 7 || !errors.Is(err, tiers.ErrNoNode) {
		t.Errorf("Wait() = %+v, %v; want zxid 7 and ErrNoNode", r, err)
	}
	<-tiers.Completed(tiers.Receipt{}, nil).Done()
}

func TestCanceledWaitReturnsUnknownOutcome(t *testing.T) {
	p := new(tiers.Pending)
	cause := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	_, err := p.Wait(ctx)
	ue := (*tiers.UnknownOutcomeError)(nil)
	if !errors.Is(err, tiers.ErrUnknownOutcome) || !errors.Is(err, cause) || !errors.As(err, &ue) ||
		!errors.Is(ue.Cause, cause) {
		t.Errorf("Wait() = %v, want an UnknownOutcomeError with the context's cause", err)
	}
	if _, _, done := p.Result(); done {
		t.Error("a canceled Wait completed the Pending")
	}
}

func TestPendingCompletesOnceUnderConcurrency(t *testing.T) {
	for range 100 {
		p := new(tiers.Pending)
		var wins, callbacks atomic.Int32
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() {
				if p.Complete(tiers.Receipt{Zxid: tiers.Zxid(i)}, nil) {
					wins.Add(1)
				}
			})
			wg.Go(func() { p.Then(func(tiers.Receipt, error) { callbacks.Add(1) }) })
			wg.Go(func() { <-p.Done() })
		}
		wg.Wait()
		if wins.Load() != 1 || callbacks.Load() != 4 {
			t.Fatalf("completed %d times with %d callbacks, want 1 and 4",
				wins.Load(), callbacks.Load())
		}
	}
}
