// Package batch buffers traffic records, so that they are analyzed together. A single record finds
// none of the analysis in the CPU cache, and costs several times as much as one of a batch.
package batch

// These are the limits of a Buffer.
const (
	maxRecords = 64
	maxBytes   = 32 << 10
)

// Buffer holds records that are not analyzed yet. Its owner must serialize all calls, and call
// Flush before it reads the results of the analysis. The zero value is empty.
type Buffer[T any] struct {
	records []T
	bytes   int
}

// Add appends a record whose strings have the given total length, and reports whether the buffer
// must now be flushed.
func (b *Buffer[T]) Add(record T, bytes int) (full bool) {
	b.records, b.bytes = append(b.records, record), b.bytes+bytes
	return len(b.records) >= maxRecords || b.bytes >= maxBytes
}

// Flush passes the records to analyze in order, and empties the buffer.
func (b *Buffer[T]) Flush(analyze func(*T)) {
	for i := range b.records {
		analyze(&b.records[i])
	}
	clear(b.records)
	b.records, b.bytes = b.records[:0], 0
}
