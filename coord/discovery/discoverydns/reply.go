package discoverydns

import (
	"encoding/binary"
	"io"
	"net"
	"sync"

	"github.com/miekg/dns"
)

// clientConn sends responses to the client of a query. Each call of Write sends one message.
type clientConn interface {
	io.Writer
	LocalAddr() net.Addr
	RemoteAddr() net.Addr
}

// reply is a DNS response under construction. A service's records are kept outside the dns.Msg and
// copied to the wire already encoded, which is much cheaper for large services.
type reply struct {
	*dns.Msg

	client clientConn
	labels []string // of the query name, in lower case and without the server's domain
	ttl    uint32
	set    *rrset // the answer section; either nil or non-empty
}

const (
	// pointerFlag marks a compression pointer, which can address offsets up to maxPointer.
	pointerFlag, maxPointer = 0xC000, 0x3FFF
	// These are the byte offsets of header fields and of the question in a DNS message.
	answerCountOffset, extraCountOffset, questionOffset = 6, 10, 12
	// maxNameSize is the wire size of the longest domain name.
	maxNameSize = 255
	// maxRRSetSize limits the answer section, in bytes. It leaves room for the largest header,
	// question and OPT record, so that every query gets the same subset of a service whose records
	// do not all fit.
	maxRRSetSize = dns.MaxMsgSize - 512
)

// empty reports whether the answer section has no records.
func (r *reply) empty() bool { return len(r.Answer) == 0 && r.set == nil }

// buffers holds buffers for responses.
var buffers = sync.Pool{New: func() any { return new([dns.MaxMsgSize]byte) }}

// send writes the response to the client in at most size bytes.
func (r *reply) send(size int) error {
	buffer := buffers.Get().(*[dns.MaxMsgSize]byte)
	defer buffers.Put(buffer)
	data, err := r.pack(size, buffer[:])
	if err == nil {
		_, err = r.client.Write(data)
	}
	return err
}

// pack encodes the response in at most size bytes, using buffer if it is large enough.
//
// TC is set if TCP would deliver more of the answer section (RFC 2181, section 9). It is not set
// for omitted additional records, nor on TCP, where many resolvers treat it as a failure. A
// truncated response still carries the records that fit, because HAProxy uses them and does not
// retry over TCP.
func (r *reply) pack(size int, buffer []byte) ([]byte, error) {
	if r.set == nil {
		data, err := r.PackBuffer(buffer)
		if err == nil && len(data) > size {
			r.Truncate(size)
			data, err = r.PackBuffer(buffer)
		}
		return data, err
	}
	var opt []byte
	if rr := r.IsEdns0(); rr != nil {
		opt = make([]byte, dns.Len(rr))
		if _, err := dns.PackRR(rr, opt, 0, nil, false); err != nil {
			return nil, err
		}
	}
	head := dns.Msg{MsgHdr: r.MsgHdr, Question: r.Question}
	limit := size - len(opt)
	n := r.set.countFitting(min(limit-head.Len(), maxRRSetSize))
	head.Truncated = n < r.set.countFitting(maxRRSetSize)
	b, err := head.PackBuffer(buffer)
	if err != nil {
		return nil, err
	}
	b, extras := r.appendRecords(b, n, limit)
	if opt != nil {
		b, extras = append(b, opt...), extras+1
	}
	binary.BigEndian.PutUint16(b[answerCountOffset:], uint16(n))
	binary.BigEndian.PutUint16(b[extraCountOffset:], uint16(extras))
	return b, nil
}

// appendRecords appends the first n records of the RRset, and as many additional records as fit in
// a message of limit bytes. It returns the number of additional records.
func (r *reply) appendRecords(b []byte, n, limit int) (_ []byte, extras int) {
	if n == 0 {
		return b, 0
	}
	records, start := r.set.records[:n], len(b)
	// Rotate the records, to balance clients that use only the first. Do not rotate if SRV targets
	// lie beyond the reach of name compression, because the order would then change which
	// additional records fit.
	first := 0
	if r.set.rrtype != dns.TypeSRV || start+r.set.sizes[n-1] <= maxPointer {
		first = r.set.pick(n)
	}
	question := compressionPointer(questionOffset)
	for k := range records {
		b = r.appendRecord(b, question[:], r.set.rrtype, records[(first+k)%n].data)
	}
	if r.set.rrtype != dns.TypeSRV {
		return b, 0
	}
	total := r.set.sizes[n-1]
	offset := func(k int) int { return r.set.sizes[k] - recordHeaderSize - len(records[k].data) }
	for k := range records {
		owner := records[k].data[srvTargetOffset:]
		at := start + (offset(k)-offset(first)+total)%total + recordHeaderSize + srvTargetOffset
		if at <= maxPointer {
			pointer := compressionPointer(at)
			owner = pointer[:]
		}
		end := len(b)
		for _, addr := range records[k].glue {
			b = r.appendRecord(b, owner, addressType(addr), addr.AsSlice())
		}
		if len(b) > limit { // a target has all of its addresses or none
			return b[:end], extras
		}
		extras += len(records[k].glue)
	}
	return b, extras
}

func compressionPointer(offset int) [2]byte {
	return [2]byte{byte((pointerFlag | offset) >> 8), byte(offset)}
}

// appendRecord appends a record. The owner name is in wire format.
func (r *reply) appendRecord(b, owner []byte, rrtype uint16, data []byte) []byte {
	b = append(b, owner...)
	b = binary.BigEndian.AppendUint16(b, rrtype)
	b = binary.BigEndian.AppendUint16(b, dns.ClassINET)
	b = binary.BigEndian.AppendUint32(b, r.ttl)
	b = binary.BigEndian.AppendUint16(b, uint16(len(data)))
	return append(b, data...)
}
