package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// stableBucket is the bucket in which raft-boltdb keeps the stable store.
const stableBucket = "conf"

// boltStable is a raft.StableStore in the file format of raft-boltdb. Unlike that library, it can
// write several keys in one transaction. Each transaction takes two fsyncs.
type boltStable struct{ db *bbolt.DB }

// openBoltStable opens a file that raft-boltdb has just created or readStable has verified.
func openBoltStable(path string) (*boltStable, error) {
	s := new(boltStable)
	err := catchCorruption(func() (err error) {
		// Keep the freelist on disk, which is the default. Without it, bbolt scans for free pages
		// on its own goroutine, where a panic on a corrupt file would crash the process.
		s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
		if err != nil {
			return err
		}
		// An empty transaction syncs a vote that a killed process wrote but did not sync.
		return s.SetBatch(nil, nil)
	})
	if err != nil {
		if s.db != nil {
			_ = s.Close() // the first error is the cause
		}
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return s, nil
}

// SetBatch atomically stores values[i] under keys[i].
func (s *boltStable) SetBatch(keys []string, values [][]byte) error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		for i, key := range keys {
			if err := tx.Bucket([]byte(stableBucket)).Put([]byte(key), values[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *boltStable) Set(key, value []byte) error {
	return s.SetBatch([]string{string(key)}, [][]byte{value})
}

func (s *boltStable) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s *boltStable) Get(key []byte) (value []byte, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		value = bytes.Clone(tx.Bucket([]byte(stableBucket)).Get(key))
		if value == nil {
			return raftboltdb.ErrKeyNotFound
		}
		return nil
	})
	return value, err
}

func (s *boltStable) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	return uintOf(b), err
}

func (s *boltStable) Close() error { return s.db.Close() }
