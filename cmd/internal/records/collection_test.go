package records

import (
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// valueType returns the T of a [Collection].
func valueType(c declared) reflect.Type {
	return reflect.ValueOf(c).MethodByName("Put").Type().In(1).Elem()
}

func fieldOf(c declared, name string) reflect.Value {
	return reflect.ValueOf(c).Elem().FieldByName(name)
}

func hasSealed(t reflect.Type) bool {
	switch {
	case t == reflect.TypeFor[Sealed]():
		return true
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
		return hasSealed(t.Elem())
	case t.Kind() == reflect.Struct:
		for field := range t.Fields() {
			if field.IsExported() && hasSealed(field.Type) {
				return true
			}
		}
	}
	return false
}

func TestDeclarations(t *testing.T) {
	for name, c := range collections {
		_, hasRow := reflect.TypeAssert[interface{ row() *Row }](reflect.New(valueType(c)))
		level, limit := fieldOf(c, "Level").Uint(), fieldOf(c, "Limit").Int()
		inDocuments := len(record.DocumentsOf(name, "")) > 0
		for rule, holds := range map[string]bool{
			"has a rule for restores": c.restoreRule() >= GoesBack && c.restoreRule() <= Bookkeeping,
			"has a noun":              fieldOf(c, "Noun").String() != "",

			"describes its records, if plans name them": c.restoreRule() == Bookkeeping || !fieldOf(c, "Describe").IsNil(),
			"has a level that this version knows":       level >= asDocuments && level <= build.FeatureLevel,
			"needs level 5, unless a document holds it": inDocuments == (level == asDocuments),
			"embeds Row, unless it is single":           hasRow || limit == 1,
			"declares its secret":                       hasSealed(valueType(c)) == !fieldOf(c, "SealedAs").IsNil(),
			"has a limit, unless it holds revocations":  limit > 0 || c.restoreRule() == Stays,
			"belongs to networks, if files have it":     c.fileTable() == nil || fieldOf(c, "PerNetwork").Bool(),
		} {
			if !holds {
				t.Errorf("collection %s breaks the rule that it %s", name, rule)
			}
		}
	}
}

func setRaw(log *recordstest.Log, r record.Record) {
	log.Must(&fsm.SetRecords{Changes: []record.Record{r}})
}

func TestEditKeepsFieldsOfANewerVersion(t *testing.T) {
	log := recordstest.New(t, fsm.RecordsLevel)
	setRaw(log, record.Record{Collection: Backups.Name, Value: `{"on":true,"later":1,"store":{"where":"/a","region":"r","class":"cold"}}`})
	err := Backups.Update(t.Context(), NewEditor(log), "test", func(p *BackupPolicy) error {
		p.On, p.Store.Region = false, ""
		return nil
	})
	got := log.View().State().Records.Get(Backups.Name, "").Value
	for text, want := range map[string]bool{`"on":false`: true, `"later":1`: true, `"class":"cold"`: true, "region": false} {
		if err != nil || strings.Contains(got, text) != want {
			t.Errorf("%s in %s: want %v; error %v", text, got, want, err)
		}
	}
}

func TestUnreadableRecordIsNotEmpty(t *testing.T) {
	log := recordstest.New(t, fsm.RecordsLevel)
	editor, checker := NewEditor(log), new(Checker)
	setRaw(log, record.Record{Collection: "of-a-newer-version", Value: "?"})
	setRaw(log, record.Record{Collection: Backups.Name, Value: `{"on":"yes"}`})
	if err := Backups.Update(t.Context(), editor, "test", func(*BackupPolicy) error { return nil }); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("an edit: %v, want a refusal", err)
	}
	if notices := checker.ListProblems(editor.State()); len(notices) != 1 || !strings.Contains(notices[0].Text, "schedule of backups") {
		t.Errorf("notices %q do not name it", notices)
	}
	if err := Backups.Set(t.Context(), editor, "test", &BackupPolicy{}); err != nil || checker.ListProblems(editor.State()) != nil {
		t.Errorf("after it was set again: %v, notices %q", err, checker.ListProblems(editor.State()))
	}
}

func TestConcurrentEditsAllCount(t *testing.T) {
	const members, editsOfEach = 3, 20
	for _, level := range []int{asDocuments, fsm.RecordsLevel} {
		log := recordstest.New(t, level)
		var wg sync.WaitGroup
		for range members {
			editor := NewEditor(log)
			for range editsOfEach {
				wg.Go(func() {
					err := ACMEOutcome.Update(t.Context(), editor, "test", func(o *Outcome) error {
						o.Placed++
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				})
			}
		}
		wg.Wait()
		if got := ACMEOutcome.Read(In(log.View().State())).Placed; got != members*editsOfEach {
			t.Errorf("level %d: %d edits have counted, want %d", level, got, members*editsOfEach)
		}
	}
}

func TestLimitsAreForEachNetwork(t *testing.T) {
	const home, office = recordstest.Home, recordstest.Office
	small := *Invitations
	small.Limit = 1
	tx := Begin(recordstest.New(t, fsm.RecordsLevel, home, office).View().State())
	small.Put(tx, &Invitation{Row: Row{"a", home}})
	small.Put(tx, &Invitation{Row: Row{"b", office}})
	small.Put(tx, &Invitation{Row: Row{"a", home}, Revoked: true})
	if _, err := tx.Commands(); err != nil {
		t.Errorf("one in each network, and a revocation: %v", err)
	}
	small.Put(tx, &Invitation{Row: Row{"c", home}})
	if _, err := tx.Commands(); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("a second one in a network: %v", err)
	}
}

func TestRestoreOnlyLowersARole(t *testing.T) {
	role := func(name string, networks ...uint64) *Role {
		r := &Role{Role: name}
		for _, id := range networks {
			r.Networks = append(r.Networks, vl2.NetworkID(id))
		}
		return r
	}
	for name, c := range map[string]struct {
		now, then *Role
		goesBack  bool
	}{
		"it was raised":         {role("everything"), role("look"), true},
		"it was lowered":        {role("look"), role("everything"), false},
		"it got a network":      {role("networks", 1, 2), role("networks", 1), true},
		"it got all networks":   {role("networks"), role("networks", 1), true},
		"it lost a network":     {role("networks", 1), role("networks", 1, 2), false},
		"raised, in fewer ones": {role("networks", 1), role("look"), false},
	} {
		if got := ConsoleRoles.Merge(c.now, c.then) == c.then; got != c.goesBack {
			t.Errorf("%s: goes back %v, want %v", name, got, c.goesBack)
		}
	}
}

func TestPolicyOpens(t *testing.T) {
	for name, c := range map[string]struct {
		now, next *Policy
		want      string
	}{
		"a new rule":        {nil, &Policy{Domains: []string{"a"}}, "may sign in again: domain a"},
		"one address more":  {&Policy{Emails: []string{"b@a"}}, &Policy{Emails: []string{"b@a", "c@a"}}, "may sign in again: c@a"},
		"anybody":           {&Policy{Groups: []string{"g"}}, &Policy{Anybody: true}, "may sign in again: anybody"},
		"no longer anybody": {&Policy{Anybody: true}, &Policy{Groups: []string{"g"}}, ""},
	} {
		if got := SignInPolicies.Opens(c.now, c.next); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
