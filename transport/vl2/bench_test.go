package vl2_test

import (
	"encoding/binary"
	"testing"

	"github.com/rootd/rootd/transport/vl2"
)

// BenchmarkDecodeRequest decodes the request that each device sends once a minute.
func BenchmarkDecodeRequest(b *testing.B) {
	d := vl2.Dictionary(nil)
	for _, key := range []string{"v", "vend", "pv", "majv", "minv", "revv", "mr", "mc", "mcr", "mt", "f", "revr"} {
		d = d.AppendUint(key, 7)
	}
	q := append(binary.BigEndian.AppendUint16(make([]byte, 8), uint16(len(d))), d.AppendText("o", "linux/x86_64")...)
	for b.Loop() {
		if _, err := vl2.DecodeRequest(q); err != nil {
			b.Fatal(err)
		}
	}
}
