package zkdata

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/adler32"
	"io"

	"github.com/strata-coord/strata/internal/jute"
)

// A log has a header and records, and is padded with zeros. A record consists of the transaction's
// Adler-32 as 8 bytes, its length, the transaction and the byte endOfRecord.
const (
	logMagic       = "ZKLG\x00\x00\x00\x02"
	logHeaderSize  = 16
	recordHeadSize = 12
	endOfRecord    = 'B'
)

// logReader reads the transactions of one log.
type logReader struct {
	r      *bufio.Reader
	offset int64 // of the next record
	buf    bytes.Buffer
}

// newLogReader reads a log from r, which is at the given offset: 0 or the start of a record.
func newLogReader(r io.Reader, offset int64) *logReader {
	return &logReader{r: bufio.NewReaderSize(r, smallField), offset: offset}
}

// read returns the next n bytes, or fewer at the end of the file. They are valid until the next
// call.
func (l *logReader) read(n int) ([]byte, error) {
	l.buf.Reset()
	_, err := l.buf.ReadFrom(io.LimitReader(l.r, int64(n)))
	return l.buf.Bytes(), err
}

// next returns the next transaction, which is valid until the next call. It returns io.EOF at the
// end of the log, and at a last record that a crash left unfinished.
func (l *logReader) next() ([]byte, error) {
	if l.offset == 0 {
		switch b, err := l.read(logHeaderSize); {
		case err != nil:
			return nil, err
		case len(b) < logHeaderSize || isZero(b):
			return nil, l.end()
		case !bytes.HasPrefix(b, []byte(logMagic)):
			return nil, corruptf("not a transaction log")
		}
		l.offset = logHeaderSize
	}
	b, err := l.read(recordHeadSize)
	if err != nil {
		return nil, err
	}
	if len(b) < recordHeadSize || isZero(b[8:]) {
		return nil, l.end()
	}
	sum, size := binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:])
	if size > maxField {
		return nil, corruptf("the record at offset %d has %d bytes: the limit is %d",
			l.offset, size, maxField)
	}
	if b, err = l.read(int(size) + 1); err != nil {
		return nil, err
	}
	if len(b) <= int(size) || b[size] == 0 {
		if hasRecord(b, sum) {
			return nil, corruptf("the record at offset %d has a wrong length", l.offset)
		}
		return nil, l.end()
	}
	if size < txnHeaderSize || b[size] != endOfRecord || uint64(adler32.Checksum(b[:size])) != sum {
		return nil, corruptf("the record at offset %d has a wrong checksum", l.offset)
	}
	l.offset += recordHeadSize + int64(len(b))
	return b[:size], nil
}

// end returns io.EOF if the rest of the file is padding.
func (l *logReader) end() error {
	buf := make([]byte, smallField)
	for {
		n, err := l.r.Read(buf)
		switch {
		case !isZero(buf[:n]):
			return corruptf("the record at offset %d is incomplete, but more data follows", l.offset)
		case errors.Is(err, io.EOF):
			return io.EOF
		case err != nil:
			return err
		}
	}
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// hasRecord reports whether b starts with a complete transaction that has the given checksum. That
// distinguishes a corrupt length, which would hide later records, from an unfinished record.
func hasRecord(b []byte, sum uint64) bool {
	h := adler32.New()
	for {
		i := bytes.IndexByte(b, endOfRecord)
		if i < 0 {
			return false
		}
		_, _ = h.Write(b[:i]) // hash.Hash.Write never returns an error
		if uint64(h.Sum32()) == sum {
			return true
		}
		_, _ = h.Write(b[i : i+1])
		b = b[i+1:]
	}
}

// appendRecord appends the log record for txn to b.
func appendRecord(b, txn []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(adler32.Checksum(txn)))
	return append(jute.AppendBuffer(b, txn), endOfRecord)
}
