package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
)

// The file has the layout of raft-boltdb, which releases up to 0.2.0 use to open it. Values are
// stored in confBucket; logsBucket is always empty.
var (
	confBucket = []byte("conf")
	logsBucket = []byte("logs")
)

// errKeyNotFound is returned for a key that was never set. Raft recognizes it by its text, so it
// must not be wrapped or reworded.
var errKeyNotFound = errors.New("not found")

// boltStore is a raft.StableStore in a bbolt file. Writes are durable when they return.
type boltStore struct{ db *bbolt.DB }

// openBoltStore opens the file at path. Unless it is opened read-only, the file and its buckets
// are created if necessary.
func openBoltStore(path string, options *bbolt.Options) (*boltStore, error) {
	db, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return nil, err
	}
	if options.ReadOnly {
		return &boltStore{db}, nil
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		if _, err := tx.CreateBucketIfNotExists(logsBucket); err != nil {
			return err
		}
		_, err := tx.CreateBucketIfNotExists(confBucket)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &boltStore{db}, nil
}

// Set implements raft.StableStore.
func (s *boltStore) Set(key, value []byte) error {
	return s.db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(confBucket).Put(key, value) })
}

// Get implements raft.StableStore.
func (s *boltStore) Get(key []byte) (value []byte, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(confBucket)
		if bucket == nil {
			return fmt.Errorf("%w: bucket %q is missing", ErrCorrupt, confBucket)
		}
		if value = bytes.Clone(bucket.Get(key)); value == nil {
			return errKeyNotFound
		}
		return nil
	})
	return value, err
}

// SetUint64 implements raft.StableStore.
func (s *boltStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (s *boltStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: key %q has %d bytes, want 8", ErrCorrupt, key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// Close closes the file.
func (s *boltStore) Close() error { return s.db.Close() }
