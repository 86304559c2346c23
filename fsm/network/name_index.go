package network

import (
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The policy and DNS each have their own rules for which spellings are one name. The index of names is coarser than both, so that either
// finds its candidates without reading all devices. It is derived, and no part of the stored state.

// nameItem is a device that has a name.
type nameItem struct {
	network vl2.NetworkID
	key     uint64 // the bucket of the name, and then the address of the device
}

const (
	addressBits = 8 * vl1.AddressLen
	// irregular is the bucket of the names that normalization can turn into any other.
	irregular = 0
)

func byName(a, b nameItem) bool {
	if a.network != b.network {
		return a.network < b.network
	}
	return a.key < b.key
}

func nameItemOf(d *Device) nameItem {
	return nameItem{d.Network, bucketOf(d.Name)<<addressBits | uint64(d.Address)}
}

// bucketOf hashes the first letters and digits of a name, in lower case, up to a dot. The result has 24 bits.
func bucketOf(name string) uint64 {
	const (
		mostLetters   = 32                   // a DNS label is cut after 63 characters, of which every second one can be a hyphen
		offset, prime = 2166136261, 16777619 // of FNV-1a
	)
	name = lowerASCII(name)
	if strings.Contains(name, "xn--") || strings.ContainsFunc(name, func(c rune) bool { return c >= utf8.RuneSelf }) {
		return irregular
	}
	hash, letters := uint32(offset), 0
	for _, c := range []byte(name) {
		if letters == mostLetters || (c == '.' && letters > 0) {
			break
		}
		if ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') {
			hash = (hash ^ uint32(c)) * prime
			letters++
		}
	}
	return uint64(max(hash>>8, irregular+1))
}

// CalledLike yields the devices of a network that may have a name, which must be folded for a policy or converted for DNS. The caller
// compares the names by its own rules: the result includes similar names, and all that are not ASCII.
func (s *Set) CalledLike(id vl2.NetworkID, name string) iter.Seq[*Device] {
	return func(yield func(*Device) bool) {
		wantsMore := true
		visit := func(bucket uint64) {
			s.get().named.AscendGreaterOrEqual(nameItem{id, bucket << addressBits}, func(i nameItem) bool {
				if i.network != id || i.key>>addressBits != bucket {
					return false
				}
				d, _ := s.Device(id, vl1.Address(i.key&(1<<addressBits-1)))
				wantsMore = yield(d)
				return wantsMore
			})
		}
		bucket := bucketOf(name)
		visit(bucket)
		if wantsMore && bucket != irregular {
			visit(irregular)
		}
	}
}

// indexName follows the change of a device. The old or the new device may be nil.
func (w *Writer) indexName(old, d *Device) {
	if old != nil && d != nil && old.Name == d.Name {
		return
	}
	if old != nil && old.Name != "" {
		w.s.named.Delete(nameItemOf(old))
	}
	if d != nil && d.Name != "" {
		w.s.named.ReplaceOrInsert(nameItemOf(d))
	}
}
