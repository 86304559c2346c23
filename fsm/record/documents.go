package record

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

// Feature level 4 has no records. It keeps the same data in JSON documents, which this file splits into records and joins again. So all
// other code reads and writes records, whatever the level, and finalizing an upgrade only drops the documents.
//
// This is part of the log format: all versions must split a document into the same bytes. A new collection has no place here.

// The collections that come from a document with several records.
const (
	ACMEFiles      = "acme.files"
	APITokens      = "api-tokens"
	BarredPeople   = "people.barred"
	ConsoleRoles   = "sign-in.roles"
	Invitations    = "invitations"
	SignInPolicies = "sign-in.networks"
	SignInProvider = "sign-in.provider"
	WebhookQueue   = "webhooks.queue"
	Webhooks       = "webhooks"
)

// wholeDocuments become one record each, without a key, in a collection with their name.
var wholeDocuments = []string{"acme", "backup", "backup.drill", "backup.file", "endpoints", "geo", "pages", "partner", "upstream"}

const (
	filesDocument       = "certificates"
	signInDocument      = "sign-in"
	tokensDocument      = "API tokens"
	webhooksDocument    = "webhooks"
	invitationsDocument = "invitations " // and the first digit of their hashes
	hexDigits           = "0123456789abcdef"
)

// Networks returns when a network was created, if it exists. A document names a network by its ID and that time, because it outlives it.
type Networks func(id vl2.NetworkID) (created int64, exists bool)

type networkRef struct {
	ID      vl2.NetworkID `json:"id"`
	Created int64         `json:"created"`
}

func (networks Networks) has(ref networkRef) bool {
	created, exists := networks(ref.ID)
	return exists && created == ref.Created
}

func (networks Networks) ref(id vl2.NetworkID) json.RawMessage {
	created, _ := networks(id)
	return encode(networkRef{id, created})
}

// object keeps all fields, also those that this version does not know.
type object map[string]json.RawMessage

func encode(plainData any) json.RawMessage {
	b, _ := json.Marshal(plainData)
	return b
}

// take decodes a field, if the object has it, and removes it.
func (o object) take(field string, into any) error {
	raw, ok := o[field]
	if !ok {
		return nil
	}
	delete(o, field)
	return json.Unmarshal(raw, into)
}

func (o object) text(field string) (text string, err error) {
	if err := json.Unmarshal(o[field], &text); err != nil {
		return "", fmt.Errorf("field %s: %w", field, err)
	}
	return text, nil
}

func (o object) record(collection, key string, id vl2.NetworkID) Record {
	return Record{Collection: collection, Key: key, Network: id, Value: string(encode(o))}
}

// objectOf returns the value of a record. One that is no object counts as empty.
func objectOf(r *Record) (o object) {
	if r == nil || json.Unmarshal([]byte(r.Value), &o) != nil || o == nil {
		return object{}
	}
	return o
}

// IsDocument reports whether feature level 4 keeps records in a document with this name.
func IsDocument(name string) bool {
	digit, isInvitations := strings.CutPrefix(name, invitationsDocument)
	return isInvitations && len(digit) == 1 && strings.Contains(hexDigits, digit) || slices.Contains(wholeDocuments, name) ||
		slices.Contains([]string{filesDocument, signInDocument, tokensDocument, webhooksDocument}, name)
}

// DocumentsOf returns the names of the documents that may hold a record, or any record of its collection if key is "". A collection that
// is newer than feature level 4 has none.
func DocumentsOf(collection, key string) (names []string) {
	switch collection {
	case ACMEFiles:
		return []string{filesDocument}
	case APITokens:
		return []string{tokensDocument}
	case BarredPeople, ConsoleRoles, SignInPolicies, SignInProvider:
		return []string{signInDocument}
	case WebhookQueue, Webhooks:
		return []string{webhooksDocument}
	case Invitations:
		for digit := range strings.SplitSeq(hexDigits, "") {
			if key == "" || strings.HasPrefix(key, digit) {
				names = append(names, invitationsDocument+digit)
			}
		}
	}
	if slices.Contains(wholeDocuments, collection) {
		return []string{collection}
	}
	return names
}

// Split returns the records in a document. It leaves out those of networks that were deleted. After an error there are none.
func Split(name, text string, networks Networks) (records []Record, err error) {
	switch {
	case text == "" || !IsDocument(name):
	case name == filesDocument:
		records, err = splitFiles(text)
	case name == signInDocument:
		records, err = splitSignIn(text, networks)
	case name == tokensDocument:
		records, err = splitTokens(text)
	case name == webhooksDocument:
		records, err = splitWebhooks(text)
	case strings.HasPrefix(name, invitationsDocument):
		records, err = splitInvitations(name[len(invitationsDocument):], text, networks)
	default:
		records = []Record{{Collection: name, Value: text}}
	}
	if err != nil {
		return nil, fmt.Errorf("document %q: %w", name, err)
	}
	return records, nil
}

// Join returns the text of a document, or "" if a set has nothing for it.
func Join(name string, s *Set, networks Networks) string {
	var content any
	switch {
	case !IsDocument(name):
		return ""
	case name == filesDocument:
		content = joinFiles(s)
	case name == signInDocument:
		content = joinSignIn(s, networks)
	case name == tokensDocument:
		content = joinTokens(s)
	case name == webhooksDocument:
		content = joinWebhooks(s)
	case strings.HasPrefix(name, invitationsDocument):
		content = joinInvitations(name[len(invitationsDocument):], s, networks)
	case s.Get(name, "") == nil:
		return ""
	default:
		return s.Get(name, "").Value
	}
	if text := string(encode(content)); text != "{}" && text != "null" {
		return text
	}
	return ""
}

// splitList makes a record of each object in a list. The key is a field of the object, after normalize if that is not nil.
func splitList(collection string, raw json.RawMessage, keyField string, normalize func(string) string) (records []Record, err error) {
	var list []object
	if raw != nil {
		err = json.Unmarshal(raw, &list)
	}
	for _, o := range list {
		key, badKey := o.text(keyField)
		if normalize != nil {
			key = normalize(key)
		}
		err = errors.Join(err, badKey)
		records = append(records, o.record(collection, key, 0))
	}
	return records, err
}

func joinList(s *Set, collection string) (list []object) {
	for r := range s.In(collection) {
		list = append(list, objectOf(r))
	}
	return list
}

func splitTokens(text string) (records []Record, err error) {
	var list []object
	err = json.Unmarshal([]byte(text), &list)
	for _, o := range list {
		var hash string
		err = errors.Join(err, o.take("hash", &hash))
		records = append(records, o.record(APITokens, hash, 0))
	}
	return records, err
}

func joinTokens(s *Set) (list []object) {
	for r := range s.In(APITokens) {
		o := objectOf(r)
		o["hash"] = encode(r.Key)
		list = append(list, o)
	}
	return list
}

func splitFiles(text string) (records []Record, err error) {
	var files map[string]object
	err = json.Unmarshal([]byte(text), &files)
	for path, file := range files {
		records = append(records, file.record(ACMEFiles, path, 0))
	}
	return records, err
}

func joinFiles(s *Set) map[string]object {
	files := map[string]object{}
	for r := range s.In(ACMEFiles) {
		files[r.Key] = objectOf(r)
	}
	return files
}

func splitInvitations(digit, text string, networks Networks) (records []Record, err error) {
	var list []object
	err = json.Unmarshal([]byte(text), &list)
	for _, o := range list {
		var hash string
		var ref networkRef
		err = errors.Join(err, o.take("hash", &hash), o.take("network", &ref))
		if networks.has(ref) && strings.HasPrefix(hash, digit) {
			records = append(records, o.record(Invitations, hash, ref.ID))
		}
	}
	return records, err
}

func joinInvitations(digit string, s *Set, networks Networks) (list []object) {
	for r := range s.From(Invitations, digit) {
		if !strings.HasPrefix(r.Key, digit) {
			break
		}
		o := objectOf(r)
		o["hash"], o["network"] = encode(r.Key), networks.ref(r.Network)
		list = append(list, o)
	}
	return list
}

func splitSignIn(text string, networks Networks) ([]Record, error) {
	var document object
	var policies []object
	var barred []string
	err := json.Unmarshal([]byte(text), &document)
	records, badRoles := splitList(ConsoleRoles, document["roles"], "group", nil)
	delete(document, "roles")
	err = errors.Join(err, badRoles, document.take("networks", &policies), document.take("barred", &barred))
	for _, o := range policies {
		var ref networkRef
		delete(o, "network")
		if err = errors.Join(err, o.take("of", &ref)); networks.has(ref) {
			records = append(records, o.record(SignInPolicies, ref.ID.String(), ref.ID))
		}
	}
	for _, name := range barred {
		records = append(records, object{}.record(BarredPeople, name, 0))
	}
	if len(document) > 0 {
		records = append(records, document.record(SignInProvider, "", 0))
	}
	return records, err
}

func joinSignIn(s *Set, networks Networks) object {
	var policies []object
	for r := range s.In(SignInPolicies) {
		o := objectOf(r)
		o["of"], o["network"] = networks.ref(r.Network), encode(r.Network)
		policies = append(policies, o)
	}
	var barred []string
	for r := range s.In(BarredPeople) {
		barred = append(barred, r.Key)
	}
	document := objectOf(s.Get(SignInProvider, ""))
	setList(document, "networks", policies)
	setList(document, "roles", joinList(s, ConsoleRoles))
	setList(document, "barred", barred)
	return document
}

func setList[T any](o object, field string, list []T) {
	if len(list) > 0 {
		o[field] = encode(list)
	}
}

func splitWebhooks(text string) ([]Record, error) {
	var document object
	err := json.Unmarshal([]byte(text), &document)
	records, badHooks := splitList(Webhooks, document["hooks"], "name", strings.ToLower)
	if delete(document, "hooks"); len(document) > 0 {
		records = append(records, document.record(WebhookQueue, "", 0))
	}
	return records, errors.Join(err, badHooks)
}

func joinWebhooks(s *Set) object {
	document := objectOf(s.Get(WebhookQueue, ""))
	setList(document, "hooks", joinList(s, Webhooks))
	return document
}
