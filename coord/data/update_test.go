package data_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func appendX(value []byte, _ bool) ([]byte, error) { return append(value, 'x'), nil }

func TestUpdateRetriesAfterConcurrentChange(t *testing.T) {
	for name, c := range map[string]struct {
		missing   bool
		interfere func(tr *tree)
		want      string
	}{
		"create":   {true, func(tr *tree) { tr.put("/t", "new") }, "newx"},
		"write":    {false, func(tr *tree) { tr.put("/t", "new") }, "newx"},
		"delete":   {false, func(tr *tree) { tr.remove("/t") }, "x"},
		"recreate": {false, func(tr *tree) { tr.remove("/t"); tr.put("/t", "new") }, "newx"},
	} {
		t.Run(name, func(t *testing.T) {
			onStrong(t, func(t *testing.T, tr *tree) {
				if !c.missing {
					tr.put("/t", "old")
				}
				calls := 0
				modify := func(v []byte, exists bool) ([]byte, error) {
					if exists != (v != nil) {
						t.Errorf("Update passed value %q with exists = %v, want nil only for a missing znode",
							v, exists)
					}
					if calls++; calls == 1 {
						c.interfere(tr)
					}
					return appendX(v, exists)
				}
				_, err := data.Update(t.Context(), tr, "/t", modify)
				if err != nil || calls != 2 {
					t.Errorf("Update = %v after %d calls, want nil after 2", err, calls)
				}
				wantValues(t, tr, "/t", map[string]string{"/t": c.want})
			})
		})
	}
}

// recreateBeforeWrite returns a tree on which /t is recreated just before the first write.
func recreateBeforeWrite(tr *tree) memNode {
	recreate := sync.OnceFunc(func() {
		tr.remove("/t")
		tr.put("/t", "new")
	})
	return memNode{&interceptor{tr.memory, func(ctx context.Context, txn tiers.Txn) *tiers.Pending {
		recreate()
		return tr.Submit(ctx, txn)
	}}}
}

func TestUpdateRetriesAfterRecreationBeforeWrite(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		tr.put("/t", "old")
		if _, err := data.Update(t.Context(), recreateBeforeWrite(tr), "/t", appendX); err != nil {
			t.Error(err)
		}
		wantValues(t, tr, "/t", map[string]string{"/t": "newx"})
	})
}

// The znode is deleted and recreated between Update's read and its write. A tier without zxid
// conditions cannot prevent the write, so Update returns ErrRecreated afterwards.
func TestUpdateWithoutZxidChecksReportsRecreation(t *testing.T) {
	tr := withoutExtendedOps(t)
	tr.put("/t", "old")
	stat, err := data.Update(t.Context(), recreateBeforeWrite(tr), "/t", appendX)
	wantOpError(t, err, data.ErrRecreated, "/t")
	if stat.Version != 1 {
		t.Errorf("stat = %+v, want version 1", stat)
	}
}

func TestUpdateStopsOnFunctionErrorOrDeadline(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		// An error from the function is final, even if it looks like a conflict.
		_, err := data.Update(t.Context(), tr, "/t", func([]byte, bool) ([]byte, error) {
			return nil, tiers.ErrBadVersion
		})
		wantOpError(t, err, tiers.ErrBadVersion, "/t")
		wantValues(t, tr, "/t", nil)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		calls := 0
		_, err = data.Update(ctx, tr, "/t", func([]byte, bool) ([]byte, error) {
			calls++
			tr.put("/t", "other")
			return nil, nil
		})
		wantOpError(t, err, context.DeadlineExceeded, "/t")
		if calls > 200 || errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("Update = %v after %d calls, want a known outcome and at most 200 calls",
				err, calls)
		}
	})
}

func TestUpdateErrorExplainsHowToResolveUnknownOutcome(t *testing.T) {
	for want, id := range map[string]tiers.WriteID{
		"Node.Outcome on a member": mustParseWriteID(t, "1-3-4711"), "no ID to look up": {},
	} {
		t.Run(want, func(t *testing.T) {
			onStrong(t, func(t *testing.T, tr *tree) {
				tr.put("/t", "")
				lossy := &interceptor{tr.memory, func(context.Context, tiers.Txn) *tiers.Pending {
					return tiers.Completed(tiers.Receipt{},
						&tiers.UnknownOutcomeError{Cause: context.DeadlineExceeded, Write: id})
				}}
				_, err := data.Update(t.Context(), memNode{lossy}, "/t", appendX)
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%v, want %q", err, want)
				}
			})
		})
	}
}

func mustParseWriteID(t *testing.T, text string) tiers.WriteID {
	id, err := tiers.ParseWriteID(text)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// The recreated znode has the version that Update has read.
func TestUpdateWithoutZxidChecksRetriesAfterRecreationDuringModify(t *testing.T) {
	tr := withoutExtendedOps(t)
	tr.put("/t", "old")
	_, err := data.Update(t.Context(), tr, "/t", func(value []byte, exists bool) ([]byte, error) {
		if string(value) == "old" {
			tr.remove("/t")
			tr.put("/t", "new")
		}
		return appendX(value, exists)
	})
	if err != nil {
		t.Error(err)
	}
	wantValues(t, tr, "/t", map[string]string{"/t": "newx"})
}
