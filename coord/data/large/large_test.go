package large

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// tree is a cluster's tree from level 1 on, as its leader and its clients have it.
type tree struct {
	*memtier.Tier
	t       *testing.T
	written atomic.Int64      // bytes of pieces
	submit  func(*tiers.Txn)  // called before each txn; may be nil
	read    func(tiers.Query) // called before each read; may be nil
}

func inTree(t *testing.T, f func(t *testing.T, x *tree)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := memtier.New(memtier.Options{})
		defer m.Close()
		f(t, &tree{Tier: m, t: t})
	})
}

func (x *tree) Contract(path string) tiers.Contract {
	c := x.Tier.Contract(path)
	c.Linearizable = c.Linearizable && !tiers.AtOrBelow(path, tiers.OwnPath)
	return c
}

func (x *tree) ReadLocal(q tiers.Query) (tiers.View, error) {
	return x.Tier.Read(context.Background(), q)
}

func (x *tree) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if x.read != nil {
		x.read(q)
	}
	return x.Tier.Read(ctx, q)
}

func (x *tree) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if x.submit != nil {
		x.submit(&txn)
	}
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind == tiers.OpCreate && len(op.Data) > 1000 {
			x.written.Add(int64(len(op.Data)))
		}
	}
	return x.Tier.Submit(ctx, txn)
}

func (x *tree) put(value []byte) tiers.Stat {
	x.t.Helper()
	stat, err := Put(x.t.Context(), x, Write{Path: "/config/a", Value: value, Version: -1})
	if err != nil {
		x.t.Fatal(err)
	}
	return stat
}

func (x *tree) data(path string) []byte {
	x.t.Helper()
	v, err := x.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData, Caller: super})
	if err != nil {
		x.t.Fatal(err)
	}
	return v.Data
}

func (x *tree) wants(value []byte) {
	x.t.Helper()
	got, err := Read(x.t.Context(), x, "/config/a", x.data("/config/a"), nil)
	if err != nil || !bytes.Equal(got, value) {
		x.t.Fatalf("%d bytes, want %d; %v", len(got), len(value), err)
	}
}

// znodes is the number of those below PiecesPath.
func (x *tree) znodes() int {
	x.t.Helper()
	v, err := x.ReadLocal(tiers.Query{
		Path: tiers.PiecesPath, Want: tiers.WantDescendants, Caller: super,
	})
	if err != nil {
		x.t.Fatal(err)
	}
	return int(v.Count)
}

func random(seed uint64, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(b)
	return b
}

// changed is value with other bytes in the middle, and one more.
func changed(value []byte, seed uint64, n int) []byte {
	at := len(value) / 2
	return append(append(bytes.Clone(value[:at]), random(seed, n+1)...), value[at+n:]...)
}

func TestValues(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		value := random(1, 16<<20)
		if stat := x.put(value); stat.Version != 0 || int(stat.DataLength) != manifest.Size {
			t.Errorf("%+v", stat)
		}
		x.wants(value)
		x.written.Store(0)
		next := changed(value, 2, len(value)/100)
		stat := x.put(next)
		x.wants(next)
		if x.written.Load() > int64(len(value))/40 || stat.Version != 1 {
			t.Errorf("a change of 1 %% wrote %d of %d bytes; version %d", x.written.Load(), len(value),
				stat.Version)
		}
		var fetched atomic.Int64
		x.read = func(q tiers.Query) {
			if q.IsPiece() {
				fetched.Add(1)
			}
		}
		got, err := Read(t.Context(), x, "/config/a", x.data("/config/a"), value)
		if n := fetched.Load(); err != nil || !bytes.Equal(got, next) || n > 8 {
			t.Errorf("%v; %d pieces were fetched by who has the value before", err, n)
		}
		zeros := make([]byte, 3<<20)
		x.written.Store(0)
		x.put(zeros)
		x.wants(zeros)
		if x.written.Load() > 10_000 {
			t.Errorf("3 MiB of zeros took %d bytes", x.written.Load())
		}
		x.put(nil)
		x.wants(nil)
	})
}

func TestConditions(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		value := random(1, 100<<10)
		write := func(w Write) error {
			w.Path, w.Value = "/config/a", value
			_, err := Put(t.Context(), x, w)
			return err
		}
		any := tiers.AnyVersion
		if err := write(Write{Version: 3}); !errors.Is(err, tiers.ErrNoNode) {
			t.Error(err)
		}
		if err := write(Write{Version: any, Missing: true}); err != nil {
			t.Error(err)
		}
		x.written.Store(0)
		if err := write(Write{Version: any, Missing: true}); !errors.Is(err, tiers.ErrNodeExists) {
			t.Error(err)
		}
		if err := write(Write{Version: 3}); !errors.Is(err, tiers.ErrBadVersion) {
			t.Error(err)
		}
		if err := write(Write{Version: 0}); err != nil {
			t.Error(err)
		}
		if x.written.Load() > 0 {
			t.Errorf("what was refused wrote %d bytes", x.written.Load())
		}
		huge := Write{Path: "/config/a", Value: make([]byte, Most+1), Version: any}
		if _, err := Put(t.Context(), x, huge); !errors.Is(err, tiers.ErrTooLarge) {
			t.Error(err)
		}
		if _, err := Put(t.Context(), x.Tier, Write{Path: "/config/a", Value: value}); !errors.Is(err,
			tiers.ErrTooLarge) || !strings.Contains(err.Error(), "level 1") {
			t.Errorf("at level 0: %v", err)
		}
	})
}

// What nothing refers to goes, and nothing else, whoever writes meanwhile.
func TestCollector(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		c := NewCollector(x)
		pass := func(minutes int) (deleted int) {
			t.Helper()
			for range minutes {
				<-time.After(time.Minute)
				n, err := c.Collect(t.Context())
				if deleted += n; err != nil {
					t.Fatal(err)
				}
			}
			return deleted
		}
		first, second := random(1, 1<<20), random(2, 1<<20)
		x.put(first)
		one := x.znodes()
		if n := pass(30); n != 0 {
			t.Errorf("%d znodes of a value were deleted", n)
		}
		x.put(second)
		if n := pass(9); n != 0 {
			t.Errorf("%d znodes were deleted that readers may still need", n)
		}
		pass(5)
		if n := x.znodes(); n > one+one/3 {
			t.Errorf("%d znodes are left, and there were %d", n, one)
		}
		x.wants(second)

		// A writer dies in the middle.
		ctx, die := context.WithCancel(t.Context())
		left := 10
		x.submit = func(*tiers.Txn) {
			if left--; left == 0 {
				die()
			}
		}
		before := x.znodes()
		if _, err := Put(ctx, x, Write{Path: "/config/a", Value: first, Version: -1}); err == nil {
			t.Error("a Put without an end has succeeded")
		}
		x.submit = nil
		if x.znodes() == before {
			t.Error("it has left nothing behind")
		}
		x.wants(second)
		pass(15)
		if n := x.znodes(); n != before {
			t.Errorf("it has left %d znodes behind", n-before)
		}

		if _, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Ops: []tiers.Op{remove("/config/a")}}); err != nil {
			t.Fatal(err)
		}
		pass(15)
		if n := x.znodes(); n != 0 {
			t.Errorf("%d znodes are left of a znode that is gone", n)
		}
	})
}

// Writers use pieces again while these are being collected, and pause for too long.
func TestCollectorAndWriters(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		c := NewCollector(x)
		base := random(1, 300<<10)
		random := rand.New(rand.NewPCG(1, 1))
		var mu sync.Mutex
		x.submit = func(*tiers.Txn) {
			mu.Lock()
			pause := time.Duration(random.IntN(300)) * time.Second / 10
			if random.IntN(100) == 0 {
				pause = 20 * time.Minute
			}
			mu.Unlock()
			<-time.After(pause)
		}
		ctx, stop := context.WithCancel(t.Context())
		var collecting, writing sync.WaitGroup
		deleted := 0
		collecting.Go(func() {
			for ctx.Err() == nil {
				n, err := c.Collect(ctx)
				if deleted += n; err != nil && ctx.Err() == nil {
					t.Error(err)
				}
				<-time.After(time.Second)
			}
		})
		for i := range 3 {
			writing.Go(func() {
				for j := range 15 {
					value := changed(base, uint64(1+(i+j)%4), 10<<10)
					x.put(value)
					data := x.data("/config/a")
					if got, err := Read(t.Context(), x, "/config/a", data, nil); err != nil || len(got) != len(base)+1 {
						t.Errorf("%d bytes, %v", len(got), err)
					}
				}
			})
		}
		writing.Wait()
		stop()
		collecting.Wait()
		if deleted == 0 {
			t.Error("nothing was collected")
		}
	})
}

// Who may not read the znode can read no piece of it, nor find out what it has, and a change of the
// list is a change of the key.
func TestSecrets(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		value := bytes.Repeat([]byte("password "), 100<<10)
		stat := x.put(value)
		m, _ := manifest.Read("/config/a", x.data("/config/a"))
		for _, path := range []string{tiers.PiecesPath, storePath(&m)} {
			for _, want := range []tiers.Want{tiers.WantChildren, tiers.WantData} {
				_, err := x.ReadLocal(tiers.Query{Path: path, Want: want})
				if !errors.Is(err, tiers.ErrNoAuth) {
					t.Errorf("everybody reads %s: %v", path, err)
				}
			}
			_, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Ops: []tiers.Op{remove(path)}})
			if err == nil {
				t.Errorf("everybody deletes %s", path)
			}
		}
		pieces, err := manifest.ReadList(x.data(listPath(&m)))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range pieces {
			path := piecePath(&m, p.Name)
			if b := x.data(path); bytes.Contains(b, []byte("password")) {
				t.Errorf("%s is %q", path, b)
			}
			for _, op := range []tiers.Op{remove(path), {Kind: tiers.OpSetData, Path: path, Version: -1},
				{Kind: tiers.OpSetACL, Path: path, ACL: tiers.OpenACL, Version: -1}} {
				if _, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Ops: []tiers.Op{op}}); !errors.Is(err,
					tiers.ErrNoAuth) {
					t.Errorf("everybody may %v a piece: %v", op.Kind, err)
				}
			}
		}
		if _, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: "/config/a", ACL: tiers.OpenACL, Version: stat.Aversion,
		}}}); err != nil {
			t.Fatal(err)
		}
		x.put(value)
		x.wants(value)
		if next, _ := manifest.Read("/config/a", x.data("/config/a")); next.Key == m.Key ||
			next.Store == m.Store {
			t.Error("the key is the same for who could read it before")
		}
	})
}

// A list that changes while a value is written counts for that value.
func TestListChangesMeanwhile(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		value := random(1, 300<<10)
		x.put(value)
		left := 5
		x.submit = func(*tiers.Txn) {
			if left--; left == 0 {
				_, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpSetACL, Path: "/config/a", ACL: tiers.OpenACL, Version: -1,
				}}})
				if err != nil {
					t.Error(err)
				}
			}
		}
		next := changed(value, 2, 100<<10)
		x.put(next)
		x.wants(next)
		v, _ := x.ReadLocal(tiers.Query{Path: "/config/a", Want: tiers.WantData})
		if m, _ := manifest.Read("/config/a", v.Data); m.ACL != v.Stat.Aversion || m.ACL != 1 {
			t.Errorf("the key is of version %d, the list of %d", m.ACL, v.Stat.Aversion)
		}
	})
}

// If the ACL change also revokes the writer's access, the value is published but cannot be
// rewritten with a new key. Put must not report that nothing was written.
func TestFailedKeyChangeHasUnknownOutcome(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		const path = "/config/a"
		value := random(1, 300<<10)
		x.put(value)
		setACL := func(acl []tiers.ACL) {
			op := tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: -1}
			if _, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Error(err)
			}
		}
		submitted := 0
		x.submit = func(*tiers.Txn) {
			v, _ := x.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData})
			if submitted++; submitted == 5 {
				setACL(tiers.OpenACL)
			} else if v.Stat.Version == 1 && v.Stat.Aversion == 1 {
				readOnly := slices.Clone(tiers.OpenACL)
				readOnly[0].Perms = tiers.PermRead
				setACL(readOnly)
			}
		}
		next := changed(value, 2, 100<<10)
		_, err := Put(t.Context(), x, Write{Path: path, Value: next, Version: tiers.AnyVersion})
		if !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("Put = %v, want ErrUnknownOutcome", err)
		}
		x.wants(next)
	})
}

// What is damaged is never taken for the value.
func TestDamage(t *testing.T) {
	inTree(t, func(t *testing.T, x *tree) {
		value := random(1, 300<<10)
		x.put(value)
		m, _ := manifest.Read("/config/a", x.data("/config/a"))
		pieces, _ := manifest.ReadList(x.data(listPath(&m)))
		spoil := func(op tiers.Op) {
			t.Helper()
			if _, err := tiers.Do(t.Context(), x.Tier, tiers.Txn{Caller: super, Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		path := piecePath(&m, pieces[2].Name)
		spoil(tiers.Op{Kind: tiers.OpSetData, Path: path,
			Data: x.data(piecePath(&m, pieces[1].Name)), Version: -1})
		_, err := Read(t.Context(), x, "/config/a", x.data("/config/a"), nil)
		if !errors.Is(err, errCorrupt) {
			t.Error(err)
		}
		spoil(remove(path))
		if _, err = Read(t.Context(), x, "/config/a", x.data("/config/a"), nil); !errors.Is(err, ErrGone) {
			t.Error(err)
		}
		spoil(remove(listPath(&m)))
		x.put(value)
		x.wants(value)
	})
}

func FuzzList(f *testing.F) {
	f.Add(manifest.EncodeList([]piece{{Name: name{1}, Size: 5},
		{Name: name{2}, Size: manifest.MostPiece}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		pieces, err := manifest.ReadList(b)
		if again, _ := manifest.ReadList(manifest.EncodeList(pieces)); err == nil &&
			fmt.Sprint(again) != fmt.Sprint(pieces) {
			t.Errorf("%v, and again %v", pieces, again)
		}
	})
}
