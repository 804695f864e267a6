package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func backupOf(t *testing.T, tier *Tier) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := tier.Backup(t.Context(), &b, "c", nil); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestReadBackupVerifiesBackup(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		tier := c.members[0].tier
		for i := range 100 {
			if _, err := c.try(
				tier, 0,
				tiers.Op{
					Kind: tiers.OpCreate, Path: fmt.Sprint("/n", i), Data: []byte("data"),
					ACL: tiers.OpenACL,
				},
			); err != nil {
				t.Fatal(err)
			}
		}
		raw := backupOf(t, tier)
		info, err := ReadBackup(bytes.NewReader(raw))
		if err != nil {
			t.Fatal(err)
		}
		if info.Zxid != tier.tree.Zxid() || info.Member != "m1" || info.Cluster != "c" ||
			info.Bytes != int64(len(raw)) || info.Tree.Znodes != 104 || info.LastEntry.IsZero() ||
			info.Time.IsZero() {
			t.Errorf("ReadBackup = %+v, want member m1, cluster c, 104 znodes, and the current zxid, size and times",
				info)
		}
		for _, cut := range []int{0, 3, 11, 30, len(raw) / 2, len(raw) - 1} {
			if _, err := ReadBackup(bytes.NewReader(raw[:cut])); !errors.Is(err, ErrBackup) {
				t.Errorf("ReadBackup truncated to %d bytes = %v, want ErrBackup", cut, err)
			}
		}
		for i := range raw {
			bad := bytes.Clone(raw)
			bad[i] ^= 1
			if _, err := ReadBackup(bytes.NewReader(bad)); !errors.Is(err, ErrBackup) {
				t.Fatalf("ReadBackup with a flipped bit in byte %d = %v, want ErrBackup", i, err)
			}
		}
		if _, err := ReadBackup(bytes.NewReader(append(raw, 0))); !errors.Is(err, ErrBackup) {
			t.Errorf("ReadBackup with a trailing byte = %v, want ErrBackup", err)
		}
	})
}

// A backup waits for a snapshot in progress. A canceled or failed backup does not block later ones.
func TestBackupWaitsForSnapshot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		tier := c.members[0].tier
		other, err := tier.tree.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		given := make(chan error, 1)
		go func() {
			_, err := tier.Backup(ctx, new(bytes.Buffer), "c", nil)
			given <- err
		}()
		done := make(chan error, 1)
		var b bytes.Buffer
		go func() {
			_, err := tier.Backup(t.Context(), &b, "c", nil)
			done <- err
		}()
		synctest.Wait()
		cancel()
		if err := <-given; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled Backup = %v, want context.Canceled", err)
		}
		if b.Len() != 0 {
			t.Errorf("Backup wrote %d bytes while another snapshot was open, want 0", b.Len())
		}
		other.Release()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if _, err := ReadBackup(&b); err != nil {
			t.Error(err)
		}
		if _, err := tier.Backup(t.Context(), fullWriter{}, "c", nil); !errors.Is(err, errFull) {
			t.Errorf("Backup to a full disk = %v, want errFull", err)
		}
		backupOf(t, tier) // blocks if the failed backup still holds its snapshot
	})
}

var errFull = errors.New("full")

type fullWriter struct{}

func (fullWriter) Write([]byte) (int, error) { return 0, errFull }

func FuzzReadBackup(f *testing.F) {
	f.Add([]byte(backupMagic))
	f.Add([]byte(backupMagic + "\x00\x00\x00\x02{}"))
	f.Add([]byte(backupMagic + "\x00\x00\x00\x02{}strata\x00\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := ReadBackup(bytes.NewReader(b)); err != nil && !errors.Is(err, ErrBackup) {
			t.Errorf("ReadBackup = %v, want nil or ErrBackup", err)
		}
	})
}

// When a Raft snapshot becomes due, the unread part of a backup is spooled to a file.
func TestSlowBackupReaderDoesNotBlockSnapshot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := tunedCluster(t, 1, func(cfg *Config) { cfg.Dir = dir })
		c.form()
		tier := c.members[0].tier
		for i := range 20 {
			if _, err := c.try(
				tier, 0,
				tiers.Op{
					Kind: tiers.OpCreate, Path: fmt.Sprint("/n", i), Data: make([]byte, 100_000),
					ACL: tiers.OpenACL,
				},
			); err != nil {
				t.Fatal(err)
			}
		}
		r, w := io.Pipe()
		done := make(chan error, 1)
		go func() {
			_, err := tier.Backup(t.Context(), w, "c", nil)
			done <- errors.Join(err, w.Close())
		}()
		var got bytes.Buffer
		if _, err := io.CopyN(&got, r, 1000); err != nil {
			t.Fatal(err)
		}
		if err := tier.raft.Snapshot().Error(); err == nil {
			t.Fatal("Raft snapshot succeeded during the backup, want it blocked until spooling starts")
		}
		// Unblock the write in progress, so that the rest of the backup goes to the spool file.
		if _, err := io.CopyN(&got, r, 300_000); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := tier.raft.Snapshot().Error(); err != nil {
			t.Errorf("Raft snapshot during a stalled backup = %v, want success", err)
		}
		if _, err := io.Copy(&got, r); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if _, err := ReadBackup(&got); err != nil {
			t.Error(err)
		}
		if left, err := filepath.Glob(filepath.Join(dir, "*.spool")); err != nil || len(left) != 0 {
			t.Errorf("spool files = %v, %v; want none", left, err)
		}
	})
}
