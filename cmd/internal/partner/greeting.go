package partner

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"
	"unicode"

	"filippo.io/age"

	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/vl1"
)

// A connection begins with a hello of the client and one of the server, each as its size (4) and JSON. A client without a root gets a
// challenge. It sends the answer in a second hello, and gets the server's verdict in another.
type hello struct {
	Root    vl1.Identity `json:"root,omitzero"`
	Proof   []byte       `json:"proof,omitempty"` // signature over the role and the connection
	Epoch   string       `json:"epoch,omitempty"`
	Voucher []byte       `json:"voucher,omitempty"` // that the sender has from its partner

	Challenge []byte     `json:"challenge,omitempty"` // a secret, sealed like the backups
	Answer    []byte     `json:"answer,omitempty"`
	SeenAs    netip.Addr `json:"seen_as,omitzero"`
	Members   []string   `json:"members,omitempty"` // addresses of the server's cluster
	Refusal   string     `json:"refusal,omitempty"`
}

const (
	maxHello    = 256 << 10
	greetWithin = 10 * time.Second

	asClient = "rootd fleet client "
	asServer = "rootd fleet server "
)

// Dialer opens a TCP connection.
type Dialer = func(ctx context.Context, address string) (net.Conn, error)

func writeHello(w io.Writer, h *hello) error {
	b, err := json.Marshal(h)
	if err == nil {
		_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	}
	return err
}

func readHello(r io.Reader) (*hello, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > maxHello {
		return nil, fmt.Errorf("greeting of %d bytes", size)
	}
	b, h := make([]byte, size), new(hello)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	err := json.Unmarshal(b, h)
	h.Refusal = printable(h.Refusal)
	return h, err
}

// printable makes a text of the other side safe for a terminal, and limits its length.
func printable(text string) string {
	const most = 500
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text[:min(len(text), most)])
}

func (h *hello) proves(role string, binding []byte) bool {
	return signedBy(h.Root, append([]byte(role), binding...), h.Proof)
}

// introduction returns the first hello of one side.
type introduction func(role string, binding []byte) *hello

func prove(root *vl1.SecretIdentity, epoch, role string, binding []byte) *hello {
	proof := root.Sign(append([]byte(role), binding...))
	return &hello{Root: root.Identity, Proof: proof[:], Epoch: epoch}
}

// introduce is the introduction of this member.
func (f *Fleet) introduce(role string, binding []byte) *hello {
	s := f.state()
	h := prove(f.o.Identity, s.Cluster.Epoch.String(), role, binding)
	if p := trustOf(s).Partner; p != nil {
		h.Voucher = p.Voucher
	}
	return h
}

// greet connects to a member, and exchanges hellos. The server has proved that it has the root in its hello, which may be a refusal.
func greet(ctx context.Context, dial Dialer, address string, own introduction) (*mux.Conn, *hello, error) {
	c, err := mux.DialFleet(ctx, dial, address)
	if err != nil {
		return nil, nil, err
	}
	var theirs *hello
	binding, err := c.Binding()
	if err == nil {
		theirs, err = exchange(ctx, c, own(asClient, binding))
	}
	if err == nil && !theirs.proves(asServer, binding) {
		err = errors.New("it does not have the identity that it names")
	}
	if err != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("greet %s: %w", address, err)
	}
	return c, theirs, nil
}

// connectAsRoot connects to a member that is expected, and that accepts this root.
func connectAsRoot(ctx context.Context, dial Dialer, address string, own introduction, expected func(*hello) bool) (net.Conn, error) {
	c, theirs, err := greet(ctx, dial, address, own)
	switch {
	case err != nil:
		return nil, err
	case !expected(theirs):
		err = fmt.Errorf("%s is not a present server of the second cluster", address)
	case theirs.Refusal != "":
		err = fmt.Errorf("%s: %s", address, theirs.Refusal)
	default:
		return c, nil
	}
	_ = c.Close()
	return nil, err
}

// exchange sends a hello and reads one.
func exchange(ctx context.Context, c net.Conn, own *hello) (*hello, error) {
	_ = c.SetDeadline(time.Now().Add(greetWithin))
	defer c.SetDeadline(time.Time{}) //nolint:errcheck // the next use of a broken connection fails
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if err := writeHello(c, own); err != nil {
		return nil, err
	}
	return readHello(c)
}

// caller is the client of a connection.
type caller struct {
	*hello
	restores bool // it has a key of the partner's backups, and no root
}

// welcome is the server's side of the greeting. It returns nil if the client is refused.
func (f *Fleet) welcome(c *mux.Conn) *caller {
	_ = c.SetDeadline(time.Now().Add(greetWithin))
	defer c.SetDeadline(time.Time{}) //nolint:errcheck // the next use of a broken connection fails
	theirs, err := readHello(c)
	binding, bindingErr := c.Binding()
	if err != nil || bindingErr != nil {
		return nil
	}
	own, who := f.introduce(asServer, binding), &caller{hello: theirs}
	switch {
	case theirs.Root == vl1.Identity{}:
		own, who.restores = f.challenge(c, own, binding), true
	case !theirs.proves(asClient, binding):
		own.Refusal = "the proof of the identity is wrong"
	default:
		own.Refusal = f.refusal(who)
	}
	if writeHello(c, own) != nil || own.Refusal != "" {
		return nil
	}
	return who
}

// refusal returns why a client that has proved who it is gets no answers, or "".
func (f *Fleet) refusal(who *caller) string {
	switch t := trustOf(f.state()); {
	case t.Partner == nil && !who.restores && vouchedFor(f.o.Identity.Identity, t, who.hello):
	case t.Partner == nil || !who.restores && t.Partner.Root != who.Root:
		return "it is not connected to this cluster: run rootctl second-cluster connect there"
	case !who.restores && t.Partner.Outdates(who.Epoch):
		return "this cluster was restored elsewhere, and its former servers must stop"
	}
	return ""
}

// challenge has the client prove that it can open the partner's backups, and returns the verdict.
func (f *Fleet) challenge(c *mux.Conn, own *hello, binding []byte) (verdict *hello) {
	secret, s := []byte(rand.Text()), f.state()
	if p := trustOf(s).Partner; p != nil {
		own.Challenge, _ = sealTo(p.Recipients, secret) // none without recipients
	}
	if own.Challenge == nil {
		own.Refusal = "it holds no backups of another cluster"
		return own
	}
	if err := writeHello(c, own); err != nil {
		return &hello{Refusal: err.Error()}
	}
	if h, err := readHello(c); err != nil || !hmac.Equal(h.Answer, answer(secret, binding)) {
		return &hello{Refusal: "the answer to its challenge is wrong"}
	}
	from, _ := netip.ParseAddrPort(c.RemoteAddr().String())
	verdict = &hello{SeenAs: from.Addr().Unmap()}
	for _, address := range addressesOf(s) {
		verdict.Members = append(verdict.Members, address)
	}
	return verdict
}

func sealTo(recipients []string, text []byte) ([]byte, error) {
	seal, err := snapshot.SealTo(recipients...)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	w, err := age.Encrypt(&b, seal.Recipients()...)
	if err != nil {
		return nil, err
	}
	_, _ = w.Write(text) // into memory
	err = w.Close()
	return b.Bytes(), err
}

// answer proves the secret without showing it, so that a false server cannot have an archive decrypted. It is valid on one connection.
func answer(secret, binding []byte) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write(binding)
	return mac.Sum(nil)
}
