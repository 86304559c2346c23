package partner

import (
	"bytes"
	"strings"
	"testing"
	"unicode"

	"github.com/rootd/rootd/transport/vl1"
)

func newRoot(tb testing.TB) *vl1.SecretIdentity {
	tb.Helper()
	root, err := vl1.NewHasher().Generate()
	if err != nil {
		tb.Fatal(err)
	}
	return root
}

func TestProofIsForOneSideOfOneConnection(t *testing.T) {
	h := prove(newRoot(t), "0", asClient, []byte("connection"))
	if !h.proves(asClient, []byte("connection")) {
		t.Error("the proof is refused")
	}
	if h.proves(asServer, []byte("connection")) || h.proves(asClient, []byte("another")) {
		t.Error("the proof can be sent back, or replayed")
	}
	if h.Root = newRoot(t).Identity; h.proves(asClient, []byte("connection")) {
		t.Error("the proof is valid for another root")
	}
}

func FuzzHello(f *testing.F) {
	for _, h := range []*hello{{}, {Refusal: "no\x1b[2J"}, prove(newRoot(f), "0", asClient, nil)} {
		var b bytes.Buffer
		if err := writeHello(&b, h); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := readHello(bytes.NewReader(b))
		if err == nil && (h.proves(asServer, b) || strings.ContainsFunc(h.Refusal, unicode.IsControl)) {
			t.Errorf("accepted %+v", h)
		}
	})
}
