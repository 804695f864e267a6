package strong

import (
	"bytes"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/boundary"
	"github.com/strata-coord/strata/tiers"
)

// The attachments are near the size at which the header changes to its large format.
func TestBackupHeadersDecodeAtLimits(t *testing.T) {
	const base64Limit = maxBackupHeader / 4 * 3
	for seed := range uint64(100) {
		s := boundary.New(seed)
		attachment := make([]byte, base64Limit-s.IntN(200))
		want := BackupInfo{Cluster: "c", Member: "m", Zxid: tiers.Zxid(s.Int64()),
			Time: time.Unix(int64(s.Int32()), 0).UTC(), attachment: string(attachment)}
		header, err := encodeBackupHeader(&want, attachment)
		if err != nil {
			t.Fatalf("seed %d: encodeBackupHeader = %v, want nil", seed, err)
		}
		if got, err := readBackupHeader(bytes.NewReader(header)); err != nil || got != want {
			t.Fatalf("seed %d: readBackupHeader = %.20v, %v; want %.20v", seed, got, err, want)
		}
	}
}
