package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rootd/rootd/fsm/table"
)

// requests is the part of the state that makes a change take effect once and whole. The zero value is empty.
type requests struct {
	results recent[result]
	keys    recent[KeyUse]
	uploads []upload // oldest first
}

// The bounds of this memory. They are part of the log format, because all members must forget the same things.
var (
	resultLimits = limits{count: 20_000, bytes: 20_000 * 64}
	keyLimits    = limits{count: 20_000, bytes: 16 << 20}
)

const (
	resultLife = 3_600_000      // ms
	keyLife    = 24 * 3_600_000 // ms
	uploadLife = 5 * 60_000     // ms after the last part

	maxUploadParts = 2 * maxParts // of all uploads together
)

// result is what the state remembers of a request.
type result struct {
	refused bool
	epoch   uint16
	member  table.MemberID
}

func (r result) coded(w *wire) result {
	w.flag(&r.refused)
	num(w, 2, &r.epoch)
	num(w, 2, &r.member)
	return r
}

func (r result) response() Response {
	if r.refused {
		return Response{Err: ErrRefusedEarlier}
	}
	return Response{Epoch: r.epoch, Member: r.member}
}

// upload has the parts of a request that has not arrived yet.
type upload struct {
	id    RequestID
	at    int64          // steady time of the last part
	parts []*RequestPart // ascending by number
	sum   sum            // over the parts
}

func (r *requests) empty() bool {
	return r.results.added == 0 && r.keys.added == 0 && len(r.uploads) == 0
}

func (r *requests) expire(now int64) {
	r.results.forgetBefore(now - resultLife)
	r.keys.forgetBefore(now - keyLife)
	if len(r.uploads) > 0 {
		r.uploads = slices.DeleteFunc(slices.Clone(r.uploads), func(u upload) bool { return u.at < now-uploadLife })
	}
}

// addPart stores a part. If there are too many, the oldest upload makes room.
func (r *requests) addPart(p *RequestPart, now int64) {
	uploads := slices.Clone(r.uploads)
	i := slices.IndexFunc(uploads, func(u upload) bool { return u.id == p.ID })
	if i < 0 {
		i, uploads = len(uploads), append(uploads, upload{id: p.ID})
	}
	u := &uploads[i]
	at, known := slices.BinarySearchFunc(u.parts, p.Seq, func(p *RequestPart, seq uint16) int { return cmp.Compare(p.Seq, seq) })
	if known {
		return
	}
	u.at, u.parts = now, slices.Insert(slices.Clip(u.parts), at, p)
	u.sum.plus(hashWire(p.payload))
	stored := 0
	for i := range uploads {
		stored += len(uploads[i].parts)
	}
	if stored > maxUploadParts {
		uploads = slices.Delete(uploads, 0, 1)
	}
	r.uploads = uploads
}

// takeParts removes the upload of a request, and returns its parts up to the first gap.
func (r *requests) takeParts(id RequestID) (data [][]byte) {
	i := slices.IndexFunc(r.uploads, func(u upload) bool { return u.id == id })
	if i < 0 {
		return nil
	}
	for _, p := range r.uploads[i].parts {
		if int(p.Seq) == len(data) {
			data = append(data, p.Data)
		}
	}
	r.uploads = slices.Delete(slices.Clone(r.uploads), i, i+1)
	return data
}

// appendHash appends the part of the state hash: for results and for keys the number of those added (8) and forgotten (8) and their sum
// (16), then for each upload the time of its last part (8) and the sum over its parts (16).
func (r *requests) appendHash(b []byte) []byte {
	b = r.keys.appendHash(r.results.appendHash(b))
	for i := range r.uploads {
		b = r.uploads[i].sum.append(binary.BigEndian.AppendUint64(b, uint64(r.uploads[i].at)))
	}
	return b
}

// The types of records in a snapshot.
const (
	recordForgotten = 1
	recordResult    = 2
	recordKey       = 3
	recordPart      = 4

	wantRequestsBlock = 256 << 10
	maxRequestsBlock  = wantRequestsBlock + MaxEntry
)

// write writes the blocks of a snapshot. Each record begins with its type (1):
//
//	1  first, once: the number of results (8) and of keys (8) that were forgotten
//	2  a result, oldest first: ID (16), time (8), 1 if refused (1), epoch (2), member (2)
//	3  a key, oldest first: ID (16), time (8), the [Key], the answer
//	4  a part: time of its upload (8), ID (16), number (2), data
func (r *requests) write(out *blockWriter) {
	if r.empty() {
		return
	}
	record := func(kind byte, body func(*wire)) {
		w := wire{b: append(out.b, kind), put: true}
		body(&w)
		out.b = w.b
		out.flushAt(blockRequests, wantRequestsBlock)
	}
	record(recordForgotten, func(w *wire) {
		num(w, 8, &r.results.forgotten)
		num(w, 8, &r.keys.forgotten)
	})
	for item := range r.results.all {
		record(recordResult, item.wire)
	}
	for item := range r.keys.all {
		record(recordKey, item.wire)
	}
	for i := range r.uploads {
		for _, p := range r.uploads[i].parts {
			record(recordPart, func(w *wire) {
				w.time(&r.uploads[i].at)
				p.payload(w)
			})
		}
	}
	out.flush(blockRequests)
}

// read reads one block of a snapshot. The state hash finds records that are missing or out of order.
func (r *requests) read(b []byte) error {
	w := &wire{b: b}
	for len(w.b) > 0 {
		var kind byte
		switch num(w, 1, &kind); kind {
		case recordForgotten:
			w.need(r.empty(), "memory of requests begins twice")
			num(w, 8, &r.results.forgotten)
			num(w, 8, &r.keys.forgotten)
			r.results.added, r.keys.added = r.results.forgotten, r.keys.forgotten
		case recordResult:
			r.results.read(w, resultLimits)
		case recordKey:
			r.keys.read(w, keyLimits)
		case recordPart:
			var at int64
			w.time(&at)
			p, part := new(RequestPart), wire{b: w.take(len(RequestID{}) + 2 + partSize)}
			if p.payload(&part); part.err != nil {
				return part.err
			}
			r.addPart(p, at)
		default:
			w.fail("unknown record in the memory of requests")
		}
	}
	return w.end()
}
