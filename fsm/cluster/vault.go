package cluster

import (
	"bytes"
	"compress/flate"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// vault encrypts answers for the log, because some have secrets, such as a join token.
type vault struct{ cipher.AEAD }

// The first byte of a sealed text says whether it is compressed. Small ones are not: a compressor takes a megabyte of memory.
const (
	sealedPlain   = 0
	sealedDeflate = 1

	compressFrom = 4 << 10
	compressUpTo = 1 << 20 // larger texts would not fit anyway
)

// seal returns nil if the text is empty, or too large for the log.
func (v vault) seal(text []byte) []byte {
	var b bytes.Buffer
	switch {
	case len(text) == 0, len(text) > compressUpTo:
		return nil
	case len(text) < compressFrom:
		b.WriteByte(sealedPlain)
		b.Write(text)
	default:
		b.WriteByte(sealedDeflate)
		w, _ := flate.NewWriter(&b, flate.BestSpeed) // fails only for an invalid level; writes to a buffer never fail
		_, _ = w.Write(text)
		_ = w.Close()
	}
	if b.Len()+v.Overhead() > fsm.MaxAnswer {
		return nil
	}
	return v.Seal(nil, nil, b.Bytes(), nil)
}

func (v vault) open(sealed []byte) ([]byte, error) {
	b, err := v.Open(nil, nil, sealed, nil)
	switch {
	case err != nil || len(b) == 0:
		return nil, errors.New("the stored answer cannot be decrypted")
	case b[0] == sealedDeflate:
		return io.ReadAll(flate.NewReader(bytes.NewReader(b[1:])))
	}
	return b[1:], nil
}

func (v vault) sealReply(r admin.Reply) []byte {
	if len(r.Body) > compressUpTo {
		return nil
	}
	return v.seal(append(binary.BigEndian.AppendUint16(nil, uint16(r.Status)), r.Body...))
}

func (v vault) openReply(sealed []byte) (admin.Reply, error) {
	b, err := v.open(sealed)
	if err != nil || len(b) < 2 {
		return admin.Reply{}, fmt.Errorf("the request was answered before, but the answer cannot be read: %w", err)
	}
	return admin.Reply{Status: int(binary.BigEndian.Uint16(b)), Body: b[2:]}, nil
}
