package strong

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// A backup file consists of these fields, without padding:
//
//	magic (8 bytes; the last byte is the format version)
//	header length (4 bytes, big-endian)
//	header (JSON)
//	snapshot of the tree (see package tree)
//	SHA-256 of all preceding bytes (32 bytes)
//
// The two format versions differ only in the limit on the header's size. Version 2 is written only
// for a header that needs it.
const (
	backupMagic     = "stratab\x01"
	maxBackupHeader = 1 << 16

	largeBackupVersion   = 2
	maxLargeBackupHeader = 1 << 30
)

// ErrBackup indicates that a backup is truncated, corrupt or in a format that this release cannot
// read.
var ErrBackup = ctxerr.NewResult("not a valid Strata backup")

// BackupInfo describes a backup.
type BackupInfo struct {
	Cluster string     `json:"cluster"` // name of the cluster
	Member  string     `json:"member"`  // name of the member that wrote the backup
	Zxid    tiers.Zxid `json:"zxid"`    // zxid of the last transaction in the backup
	Time    time.Time  `json:"time"`    // start of the backup, by the member's clock

	Level Level      `json:"-"` // feature level of the cluster at the time
	Bytes int64      `json:"-"` // size of the backup file
	Tree  TreeStatus `json:"-"`
	// LastEntry is the leader's timestamp of the last change in the backup, or zero if there is
	// none.
	LastEntry time.Time `json:"-"`
	// EventualZnodes counts the znodes of eventual routes, and Omitted describes any persistent
	// data that is missing. Package coord sets both from the attachment.
	EventualZnodes int    `json:"-"`
	Omitted        string `json:"-"`

	attachment string // see BackupAttachment; a string keeps BackupInfo comparable
}

// backupHeader is the JSON header of a backup file.
type backupHeader struct {
	BackupInfo
	Attachment []byte `json:"attachment,omitempty"`
}

// BackupAttachment returns the attachment that was passed to [Tier.Backup], for a backup that was
// read. It is not a method, because package coord exposes BackupInfo to applications.
func BackupAttachment(info *BackupInfo) []byte { return []byte(info.attachment) }

// encodeBackupHeader returns everything that precedes the tree in a backup file.
func encodeBackupHeader(info *BackupInfo, attachment []byte) ([]byte, error) {
	header, err := json.Marshal(&backupHeader{*info, attachment})
	if err != nil {
		return nil, err
	}
	head := []byte(backupMagic)
	if len(header) > maxLargeBackupHeader {
		return nil, &tiers.TooLargeError{Size: len(header), Limit: maxLargeBackupHeader}
	} else if len(header) > maxBackupHeader {
		head[len(head)-1] = largeBackupVersion
	}
	return append(binary.BigEndian.AppendUint32(head, uint32(len(header))), header...), nil
}

// ReadBackup reads and verifies a complete backup and returns its description. It needs as much
// memory as the tree in the backup. It returns ErrBackup if the backup is invalid, or an error from
// r.
func ReadBackup(r io.Reader) (BackupInfo, error) {
	info, _, err := readBackup(r, 0)
	return info, err
}

// readBackup is like ReadBackup but also returns the decoded tree. See tree.ReadImageWithin for
// maxFootprint.
func readBackup(r io.Reader, maxFootprint int64) (BackupInfo, *tree.Image, error) {
	source := &backupSource{r: r}
	info, im, err := decodeBackup(source, maxFootprint)
	if source.err != nil {
		return BackupInfo{}, nil, fmt.Errorf("transfer the backup: %w", source.err)
	}
	return info, im, err
}

// backupSource records a failure of its reader, which does not mean that the backup is invalid.
type backupSource struct {
	r   io.Reader
	err error
}

func (s *backupSource) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		s.err = err
	}
	return n, err
}

func decodeBackup(r io.Reader, maxFootprint int64) (BackupInfo, *tree.Image, error) {
	b := bufio.NewReaderSize(r, 1<<16)
	sum := &checksumWriter{sum: sha256.New()}
	summed := io.TeeReader(b, sum)
	info, err := readBackupHeader(summed)
	if err != nil {
		return BackupInfo{}, nil, err
	}
	im, err := tree.ReadImageWithin(summed, maxFootprint)
	if err != nil {
		return BackupInfo{}, nil, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	if err := checkBackupEnd(b, sum.sum.Sum(nil), info.Zxid, im.Zxid()); err != nil {
		return BackupInfo{}, nil, err
	}
	info.Level, info.Bytes = im.Level(), sum.n+sha256.Size
	s := im.Stats()
	info.Tree = treeStatus(s)
	if at := im.At(); at != 0 {
		info.LastEntry = time.UnixMilli(at).UTC()
	}
	return info, im, nil
}

// checkBackupEnd verifies the checksum that follows the tree, and compares the zxids of the header
// and the tree.
func checkBackupEnd(b *bufio.Reader, want []byte, headerZxid, treeZxid tiers.Zxid) error {
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(b, got); err != nil {
		return fmt.Errorf("%w: file is truncated: %w", ErrBackup, err)
	}
	_, end := b.ReadByte()
	switch {
	case !bytes.Equal(got, want):
		return fmt.Errorf("%w: checksum mismatch: the file is corrupt or was modified", ErrBackup)
	case end == nil:
		return fmt.Errorf("%w: unexpected data after the checksum", ErrBackup)
	case !errors.Is(end, io.EOF):
		return fmt.Errorf("strong: read a backup: %w", end)
	case treeZxid != headerZxid:
		return fmt.Errorf(
			"%w: header has zxid %v, but the tree has zxid %v", ErrBackup, headerZxid, treeZxid,
		)
	}
	return nil
}

// readBackupHeaderSize reads the magic and the length of the JSON header.
func readBackupHeaderSize(r io.Reader) (uint32, error) {
	head := make([]byte, len(backupMagic)+4)
	if _, err := io.ReadFull(r, head); err != nil {
		return 0, fmt.Errorf("%w: file is truncated: %w", ErrBackup, err)
	}
	version := len(backupMagic) - 1
	size := binary.BigEndian.Uint32(head[version+1:])
	switch {
	case string(head[:version]) != backupMagic[:version]:
		return 0, fmt.Errorf("%w: file does not start with the backup signature", ErrBackup)
	case head[version] != backupMagic[version] && head[version] != largeBackupVersion:
		return 0, fmt.Errorf(
			"%w: unsupported format version %d, possibly from a newer release", ErrBackup,
			head[version],
		)
	case size > maxLargeBackupHeader, size > maxBackupHeader && head[version] != largeBackupVersion:
		return 0, fmt.Errorf("%w: header size of %d bytes exceeds the limit", ErrBackup, size)
	}
	return size, nil
}

// readBackupHeader reads the magic and the JSON header, which precede the tree in a backup file.
func readBackupHeader(r io.Reader) (info BackupInfo, err error) {
	size, err := readBackupHeaderSize(r)
	if err != nil {
		return info, err
	}
	var text bytes.Buffer
	if _, err := io.CopyN(&text, r, int64(size)); err != nil {
		return info, fmt.Errorf("%w: file is truncated: %w", ErrBackup, err)
	}
	var header backupHeader
	if err := json.Unmarshal(text.Bytes(), &header); err != nil {
		return info, fmt.Errorf("%w: invalid header: %w", ErrBackup, err)
	}
	header.attachment = string(header.Attachment)
	return header.BackupInfo, nil
}

// checksumWriter computes the size and checksum of the data written to it.
type checksumWriter struct {
	sum hash.Hash
	n   int64
}

func (c *checksumWriter) Write(b []byte) (int, error) {
	c.n += int64(len(b))
	return c.sum.Write(b)
}
