package fsm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Document is a named text that all members have, such as the schedule of backups. The log does not interpret it. Unlike a setting it may
// be long, and a [Restore] leaves it as it is.
type Document struct{ Name, Text string }

const (
	MaxDocument  = 32 << 10 // the longest text of a document, in bytes
	maxDocuments = 64

	maxDocumentsBlock = 1 + maxDocuments*(1+maxText+2+MaxDocument)
)

// ErrDocumentChanged is returned for a [SetDocument] that was decided for another text than the log has.
var ErrDocumentChanged = errors.New("another change came between")

// SetDocument replaces a document, unless another change came first. An empty text removes it.
type SetDocument struct {
	Document
	Replaces [sha256.Size]byte // SHA-256 of the present text
}

// Document returns the text of a document, or "".
func (s *State) Document(name string) string {
	if i, ok := findDocument(s.Documents, name); ok {
		return s.Documents[i].Text
	}
	return ""
}

// ReplaceDocument returns the command that replaces a document of this state.
func (s *State) ReplaceDocument(name, text string) *SetDocument {
	return &SetDocument{Document{name, text}, sha256.Sum256([]byte(s.Document(name)))}
}

func findDocument(all []Document, name string) (int, bool) {
	return slices.BinarySearchFunc(all, name, func(d Document, name string) int { return strings.Compare(d.Name, name) })
}

// Kind implements [Command].
func (*SetDocument) Kind() Kind { return KindDocument }

func (c *SetDocument) payload(w *wire) {
	w.bytes(c.Replaces[:])
	c.wire(w)
}

func (d *Document) wire(w *wire) {
	w.text(&d.Name, 1)
	w.string(2, &d.Text)
	w.need(len(d.Text) <= MaxDocument, "document too long")
}

func (c *SetDocument) apply(f *FSM) error {
	switch present := f.st.Document(c.Name); {
	case sha256.Sum256([]byte(present)) != c.Replaces: // also if the texts are equal: two members may have counted the same step
		return ErrDocumentChanged
	case present == c.Text:
		return nil
	}
	all := slices.DeleteFunc(slices.Clone(f.st.Documents), func(d Document) bool { return d.Name == c.Name })
	if len(all) == maxDocuments {
		return fmt.Errorf("the log holds %d documents, and no more", maxDocuments)
	}
	if at, _ := findDocument(all, c.Name); c.Text != "" {
		all = slices.Insert(all, at, c.Document)
	}
	f.st.Documents = all
	return nil
}

func (w *wire) documents(all *[]Document, least int) {
	list(w, 1, all, least, maxDocuments, func(d *Document) {
		d.wire(w)
		w.need(d.Text != "", "empty document")
	})
	ascending(w, *all, func(d *Document) string { return d.Name })
}

// writeDocuments writes nothing without documents, so that the state of an older version keeps its hash.
func (s *State) writeDocuments(w *wire) {
	if len(s.Documents) > 0 {
		w.documents(&s.Documents, 1)
	}
}

func (s *State) readDocuments(b []byte) error {
	w := wire{b: b}
	w.documents(&s.Documents, 1)
	return w.end()
}
