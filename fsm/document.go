package fsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/record"
)

// Document is a named text in the log. Feature level 4 keeps its records in documents: see records_documents.go.
//
// Deprecated: use [State.Records]. From [RecordsLevel] on, a document that held records is made from them when it is read.
type Document struct{ Name, Text string }

const (
	MaxDocument  = 32 << 10 // the longest text of a document, in bytes
	maxDocuments = 64

	maxDocumentsBlock = 1 + maxDocuments*(1+maxText+2+MaxDocument)
)

// ErrDocumentChanged is returned for a [SetDocument] that was decided for another text than the log has.
//
// Deprecated: use [record.ErrChanged], which is the same.
var ErrDocumentChanged = record.ErrChanged

// SetDocument replaces a document, unless another change came first. An empty text removes it.
//
// Deprecated: use [State.ChangeRecords].
type SetDocument struct {
	Document
	Replaces [sha256.Size]byte // SHA-256 of the present text
}

// Document returns the text of a document, or "".
//
// Deprecated: use [State.Records].
func (s *State) Document(name string) string {
	if i, ok := findDocument(s.Documents, name); ok {
		return s.Documents[i].Text
	}
	return record.Join(name, s.storedRecords(), creationTimes(s.Networks))
}

// ReplaceDocument returns the command that replaces a document of this state.
//
// Deprecated: use [State.ChangeRecords].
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
	present := f.current().Document(c.Name)
	switch {
	case sha256.Sum256([]byte(present)) != c.Replaces: // also if the texts are equal: two members may have counted the same step
		return record.ErrChanged
	case present == c.Text:
		return nil
	}
	all := slices.DeleteFunc(slices.Clone(f.st.Documents), func(d Document) bool { return d.Name == c.Name })
	if len(all) == maxDocuments {
		return fmt.Errorf("the log holds %d documents, and no more", maxDocuments)
	}
	if err := f.st.replaceRecordsOf(c.Name, present, c.Text, f.nets.Set()); err != nil {
		return err
	}
	onlyRecords := f.st.Feature() >= RecordsLevel && record.IsDocument(c.Name)
	if at, _ := findDocument(all, c.Name); c.Text != "" && !onlyRecords {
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
