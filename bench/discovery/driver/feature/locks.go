package feature

import (
	"cmp"
	"runtime"
	"slices"
	"sync/atomic"
)

// These are the arguments of lock: all callers contend for one lock, or each has its own.
const shared, separate = true, false

func lock(contended bool) func(*trial) (operation, error) {
	return func(t *trial) (operation, error) {
		paths := keys(t.dir("/locks"), t.Size)
		if contended {
			paths = slices.Repeat(paths[:1], t.Size)
		}
		acquire, err := t.newLocks(paths)
		var holders atomic.Int32
		cycle := func(i int) error {
			grant, err := acquire[i]()
			if err != nil {
				return err
			}
			if contended {
				err = expect("number of holders", holders.Add(1), 1, nil)
				runtime.Gosched()
				holders.Add(-1)
			}
			return cmp.Or(err, grant.Release())
		}
		return operation{items: t.Size, do: func() error { return parallel(t.Size, t.Size, cycle) }}, err
	}
}

func (t *trial) newLocks(paths []string) ([]func() (Grant, error), error) {
	acquire := make([]func() (Grant, error), len(paths))
	return acquire, parallel(len(paths), 32, func(i int) (err error) {
		acquire[i], err = t.NewLock(paths[i])
		return err
	})
}

// holdLocks acquires Size locks until the execution ends.
func (t *trial) holdLocks() ([]Grant, error) {
	acquire, err := t.newLocks(keys(t.dir("/locks"), t.Size))
	if err != nil {
		return nil, err
	}
	return t.hold(func(i int) (Grant, error) { return acquire[i]() })
}

// hold obtains Size grants, and releases them when the execution ends.
func (t *trial) hold(obtain func(i int) (Grant, error)) ([]Grant, error) {
	grants := make([]Grant, t.Size)
	err := parallel(t.Size, 32, func(i int) (err error) {
		grants[i], err = obtain(i)
		return err
	})
	if err != nil {
		return nil, err
	}
	t.cleanups = append(t.cleanups, func() error {
		return parallel(t.Size, 32, func(i int) error { return grants[i].Release() })
	})
	return grants, nil
}

func renewLock(t *trial) (operation, error) {
	grants, err := t.holdLocks()
	return operation{do: func() error { return grants[t.next()%t.Size].Renew() }}, err
}

func renewLocks(t *trial) (operation, error) {
	grants, err := t.holdLocks()
	return operation{items: t.Size, do: func() error {
		return parallel(t.Size, t.Size, func(i int) error { return grants[i].Renew() })
	}}, err
}

// increment checks that the callers receive consecutive sums.
func increment(t *trial) (operation, error) {
	path := t.dir(strong)
	total, err := t.Increment(path)
	sums := make([]int64, t.Size)
	return operation{items: t.Size, do: func() error {
		err := parallel(t.Size, t.Size, func(i int) (err error) {
			sums[i], err = t.Increment(path)
			return err
		})
		slices.Sort(sums)
		for _, sum := range sums {
			total++
			err = expect("sum", sum, total, err)
		}
		return err
	}}, err
}
