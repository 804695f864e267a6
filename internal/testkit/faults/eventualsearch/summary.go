package eventualsearch

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/wire"
)

// seedSummary restarts the member n with a summary of its old runs in its version vector, as a
// release up to 0.9.0 stores it a day after a run that has no records left. The summary names a run
// that follows the current one, so it also covers that run in any vector that does not list it.
func (s *search) seedSummary(n *node) {
	_ = s.stop(n) // n keeps its directory
	s.logf("add a summary of old runs to the journal of %s", n)
	text, err := os.ReadFile(filepath.Join(n.eventualDir(), "incarnation"))
	s.must(err)
	incarnation, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	s.must(err)

	// The next run must follow the summarized one.
	emptyRun := incarnation + 1
	text = strconv.AppendUint(nil, emptyRun, 10)
	s.must(os.WriteFile(filepath.Join(n.eventualDir(), "incarnation"), text, 0o600))
	s.must(appendSummary(n.journalFile(), n.name, emptyRun))
	s.start(n)
}

// appendSummary appends a frame to a journal, whose version vector has only a summary of a member's
// runs up to lastRun. Every release reads this format.
func appendSummary(journal, member string, lastRun uint64) error {
	const formatVersion, magic = 1, "\xe7SE\x01"
	entry := []any{[]any{member, 0}, lastRun}
	// The fields are the format, the label, the sender, the records, the vector and "more".
	body, err := wire.Marshal([]any{formatVersion, "", "", []any{}, []any{entry}, false})
	if err != nil {
		return err
	}
	frame := binary.BigEndian.AppendUint32([]byte(magic), uint32(len(body)))
	frame = binary.BigEndian.AppendUint32(frame, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))

	f, err := os.OpenFile(journal, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(append(frame, body...))
	return errors.Join(err, f.Close())
}
