package feature

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

// These are prefixes on Strata's default routes.
const strong, readonly, eventual = "/app", "/config", "/services"

const (
	valueSize = 100
	// batchSize is the most operations that a transaction of Consul accepts.
	batchSize = 64
	// keyPrefix starts the name of every key, and occurs nowhere else in a command's output.
	keyPrefix = "item"
)

// stored is the value of all loaded keys.
var stored = strings.Repeat("x", valueSize)

// dir returns the trial's own directory below a prefix.
func (t *trial) dir(prefix string) string { return prefix + "/" + t.name() }

func (t *trial) name() string { return t.Row + "-" + strconv.Itoa(t.Size) }

func keyName(i int) string { return fmt.Sprintf("%s%05d", keyPrefix, i) }

func keys(dir string, n int) (paths []string) {
	for i := range n {
		paths = append(paths, dir+"/"+keyName(i))
	}
	return paths
}

// next returns a number that the trial has not used.
func (t *trial) next() int { return int(t.serial.Add(1)) }

// newValue returns a value that the trial has not used.
func (t *trial) newValue(size int) string {
	serial := "v" + strconv.Itoa(t.next())
	return serial + strings.Repeat("x", size-len(serial))
}

// expect returns err, or an error if got differs from want.
func expect[T comparable](subject string, got, want T, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("%s: got %.40q, want %.40q", subject, fmt.Sprint(got), fmt.Sprint(want))
	}
	return err
}

func expectValue(c *Client, path, want string) error {
	got, err := c.Get(path)
	return expect(path, got, want, err)
}

func expectListing(values []string, want int, err error) error {
	for _, v := range values {
		err = expect("listed value", v, stored, err)
	}
	return expect("number of listed values", len(values), want, err)
}

// confirm waits until another client reads the value.
func (t *trial) confirm(path, value string) error {
	return t.unmeasured(func(c *Client) error {
		return t.until(func() error { return expectValue(c, path, value) })
	})
}

// store returns a function that writes the value to all paths. It writes the last path last, and
// waits for that at the client's server, which then has all of them.
func (t *trial) store(paths []string, value string) func(*Client) error {
	return func(c *Client) error {
		last := paths[len(paths)-1]
		batches := slices.Collect(slices.Chunk(paths[:len(paths)-1], batchSize))
		err := parallel(len(batches), 4, func(i int) error { return c.PutAll(batches[i], value) })
		if err = cmp.Or(err, c.Put(last, value)); err != nil {
			return err
		}
		return t.until(func() error { return expectValue(c, last, value) })
	}
}

// storeVersions is like store, but gives each path a history of Size versions.
func (t *trial) storeVersions(paths []string) func(*Client) error {
	return func(c *Client) error {
		for range t.Size - 1 {
			if err := c.PutAll(paths, t.newValue(valueSize)); err != nil {
				return err
			}
		}
		return t.store(paths, stored)(c)
	}
}

// write is the operation of callers that concurrently write a new value each.
func (t *trial) write(callers, size int, path func(caller int) string, f func(path, value string) error) operation {
	paths, values := make([]string, callers), make([]string, callers)
	return operation{
		items: callers,
		do: func() error {
			return parallel(callers, callers, func(i int) error {
				paths[i], values[i] = path(i), t.newValue(size)
				return f(paths[i], values[i])
			})
		},
		check: func() error { return t.confirm(paths[0], values[0]) },
	}
}

// ownKey and newKey are path arguments of write.
func (t *trial) ownKey(prefix string) func(int) string {
	return func(caller int) string { return t.dir(prefix) + "/" + keyName(caller) }
}

func (t *trial) newKey(prefix string) func(int) string {
	return func(int) string { return t.dir(prefix) + "/" + keyName(t.next()) }
}

func put(t *trial) (operation, error) { return t.write(1, t.Size, t.ownKey(strong), t.Put), nil }

// transact writes two keys, on the condition that the first still has its previous write.
func transact(t *trial) (operation, error) {
	paths := keys(t.newDir(), 2)
	var value string
	var revision int64
	return operation{
		do: func() (err error) {
			value = t.newValue(t.Size)
			revision, err = t.Swap(paths, value, revision)
			return err
		},
		check: func() error { return t.confirm(paths[1], value) },
	}, nil
}

func putEventual(t *trial) (operation, error) {
	return t.write(t.Size, valueSize, t.ownKey(eventual), t.Put), nil
}

func createEventual(t *trial) (operation, error) {
	return t.write(t.Size, valueSize, t.newKey(eventual), t.Create), nil
}

func expire(t *trial) (operation, error) {
	return t.write(1, t.Size, t.newKey(strong), func(path, value string) error {
		_, err := t.Expire(path, value)
		return err
	}), nil
}

func renewValue(t *trial) (operation, error) { return t.renewals(t.newDir()) }

// renewPolled checks that the polls receive a new value, so that they cannot have stopped.
func renewPolled(t *trial) (operation, error) {
	const polls = 10
	dir := t.newDir()
	op, err := t.renewals(dir)
	if err != nil {
		return op, err
	}
	await, err := t.watch(slices.Repeat([]string{dir}, polls), func(dir string, report func(string)) error {
		return t.WatchList(dir, func(values int) { report(strconv.Itoa(values)) })
	})
	values := t.Size
	op.check = func() error {
		if _, err := t.Expire(dir+"/"+keyName(values), stored); err != nil {
			return err
		}
		values++
		return await(strconv.Itoa(values), polls)
	}
	return op, err
}

func (t *trial) newDir() string { return t.dir(strong) + "/" + strconv.Itoa(t.next()) }

// renewals is an operation that renews each of Size expiring values in turn.
func (t *trial) renewals(dir string) (operation, error) {
	paths := keys(dir, t.Size)
	renew := make([]func() error, t.Size)
	err := parallel(t.Size, 32, func(i int) (err error) {
		renew[i], err = t.Expire(paths[i], stored)
		return err
	})
	return operation{
		do:    func() error { return renew[t.next()%t.Size]() },
		check: func() error { return t.confirm(paths[0], stored) },
	}, err
}

func get(prefix string) func(*trial) (operation, error) {
	return func(t *trial) (operation, error) {
		paths, value := keys(t.dir(prefix), 1), strings.Repeat("x", t.Size)
		do := func() error { return expectValue(t.Client, paths[0], value) }
		return operation{do: do}, t.load(t.store(paths, value))
	}
}

func getChanged(t *trial) (operation, error) {
	paths := keys(t.dir(readonly), 1)
	do := func() error { return expectValue(t.Client, paths[0], stored) }
	return operation{do: do}, t.load(t.storeVersions(paths))
}

func list(prefix string) func(*trial) (operation, error) {
	return func(t *trial) (operation, error) {
		return operation{do: func() error {
			values, err := t.List(t.dir(prefix))
			return expectListing(values, t.Size, err)
		}}, t.load(t.store(keys(t.dir(prefix), t.Size), stored))
	}
}

func page(t *trial) (operation, error) {
	const limit = 10
	return operation{do: func() error {
		values, err := t.Page(t.dir(strong), keyName(t.Size/2), limit)
		return expectListing(values, limit, err)
	}}, t.load(t.store(keys(t.dir(strong), t.Size), stored))
}

func listTree(t *trial) (operation, error) { return t.walk(t.ListTree) }

func listACLs(t *trial) (operation, error) { return t.walk(t.ListACLs) }

func (t *trial) walk(command func(dir string) (string, error)) (operation, error) {
	var paths []string
	for i := range t.Size {
		paths = append(paths, fmt.Sprintf("%s/d%d/%s", t.dir(strong), i%20, keyName(i)))
	}
	return operation{do: func() error {
		out, err := command(t.dir(strong))
		return expect("number of printed keys", strings.Count(out, keyPrefix), t.Size, err)
	}}, t.load(t.store(paths, stored))
}

func deleteTree(t *trial) (operation, error) {
	parent := t.dir(strong)
	return operation{
		before: func() error { return t.unmeasured(t.store(keys(parent+"/wide", t.Size), stored)) },
		do:     func() error { return t.DeleteTree(parent + "/wide") },
		check: func() error {
			out, err := t.ListTree(parent)
			return expect("number of remaining keys", strings.Count(out, keyPrefix), 0, err)
		},
	}, nil
}

// release uses new paths for each release, because a release lengthens the history.
func release(t *trial) (operation, error) {
	var paths []string
	var name, value string
	return operation{
		before: func() error {
			name, value = t.name()+"-"+strconv.Itoa(t.next()), t.newValue(valueSize)
			paths = keys(readonly+"/"+name, 10)
			return t.unmeasured(t.storeVersions(paths))
		},
		do:    func() error { return t.Release(name, paths, value) },
		check: func() error { return t.confirm(paths[len(paths)-1], value) },
	}, nil
}

func syncChange(t *trial) (operation, error) {
	paths := keys(t.dir(readonly), t.Size)
	if err := t.load(t.store(paths, stored)); err != nil {
		return operation{}, err
	}
	file := filepath.Join(t.Dir, "synced-"+strconv.Itoa(t.next()))
	cmd, err := t.Sync(t.dir(readonly), file)
	if err != nil {
		return operation{}, err
	}
	stop, err := t.startHelper(cmd)
	if err != nil {
		return operation{}, err
	}
	t.cleanups = append(t.cleanups, stop)

	awaitFile := func(value string) error {
		return t.until(func() error {
			text, err := os.ReadFile(file)
			err = expect("file has the change", bytes.Contains(text, []byte(value)), true, err)
			return expect("number of values in the file", bytes.Count(text, []byte("\n")), t.Size, err)
		})
	}
	writer, err := t.open(t.ctx, HTTP, t.Spec)
	return operation{
		// File sync batches changes for a second after each pass, which is not the cost of a change.
		before: func() error {
			return cmp.Or(awaitFile(stored), burst.Sleep(t.ctx, 1100*time.Millisecond))
		},
		do: func() error {
			value := t.newValue(valueSize)
			if err := writer.Put(paths[0], value); err != nil {
				return err
			}
			return awaitFile(value)
		},
	}, err
}
