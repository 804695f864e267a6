package strong

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/store/tree"
)

// In a backup's JSON header, these strings surround the attachment, which is the last field. The
// first cannot occur inside another value, where its quotes would be escaped.
const (
	attachmentStart = `,"attachment":"`
	attachmentEnd   = `"}`
)

// ScanBackup passes the contents of a backup to v, and verifies its checksums. Unlike [ReadBackup],
// it does not hold the backup in memory. It returns ErrBackup, or an error from r or v. Members use
// it to restore a subtree; applications do not need it.
func ScanBackup(r io.Reader, v backupscan.Visitor) (backupscan.Summary, error) {
	source := &backupSource{r: r}
	summary, err := scanBackup(bufio.NewReaderSize(source, 1<<16), v)
	if source.err != nil {
		return backupscan.Summary{}, fmt.Errorf("transfer the backup: %w", source.err)
	}
	return summary, err
}

func scanBackup(b *bufio.Reader, v backupscan.Visitor) (backupscan.Summary, error) {
	sum := sha256.New()
	summed := io.TeeReader(b, sum)
	info, err := scanBackupHeader(summed, v.Attachment)
	if err != nil {
		return backupscan.Summary{}, err
	}
	summary, err := tree.Scan(summed, v.Znode)
	if errors.Is(err, tree.ErrCorrupt) || errors.Is(err, tree.ErrVersion) {
		err = fmt.Errorf("%w: %w", ErrBackup, err)
	}
	if err != nil {
		return backupscan.Summary{}, err
	}
	summary.Taken = info.Time
	return summary, checkBackupEnd(b, sum.Sum(nil), info.Zxid, summary.Zxid)
}

// scanBackupHeader is like readBackupHeader, but streams the attachment to visit.
func scanBackupHeader(r io.Reader, visit func(io.Reader) error) (info BackupInfo, err error) {
	size, err := readBackupHeaderSize(r)
	if err != nil {
		return info, err
	}
	start := make([]byte, min(size, maxBackupHeader))
	if _, err := io.ReadFull(r, start); err != nil {
		return info, fmt.Errorf("%w: file is truncated: %w", ErrBackup, err)
	}
	fields, attachment, found := bytes.Cut(start, []byte(attachmentStart))
	if found {
		fields = append(slices.Clip(fields), '}')
	}
	if err := json.Unmarshal(fields, &info); err != nil {
		return info, fmt.Errorf("%w: invalid header: %w", ErrBackup, err)
	}
	if !found {
		return info, nil
	}
	unread := int64(size) - int64(len(start))
	rest := io.MultiReader(bytes.NewReader(attachment), io.LimitReader(r, unread))
	encoded := io.LimitReader(rest, int64(len(attachment)-len(attachmentEnd))+unread)
	if err := visit(base64.NewDecoder(base64.StdEncoding, encoded)); err != nil {
		return info, err
	}
	// The checksum covers the bytes that visit has left.
	if _, err := io.Copy(io.Discard, rest); err != nil {
		return info, fmt.Errorf("%w: file is truncated: %w", ErrBackup, err)
	}
	return info, nil
}
