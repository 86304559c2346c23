// Package stored lists the fields of a state with their values. The test data of a release has such a list, and each later version must
// read the same values from that data.
package stored

import (
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/rootd/rootd/fsm"
)

// File is the name of the list in the test data. It holds [Fields.Values] as JSON.
const File = "fields.json"

// Fields are the exported fields of a state, also those of its networks, devices and records.
type Fields struct {
	// Values has each value that is not zero, by its place, such as Devices[8056c2e21c000001/8a00000001].Grants[1].Until.
	Values map[string]string

	isSet map[string]bool // by the name of the field, such as Grant.Until
}

// Of returns the fields of a state.
func Of(s *fsm.State) *Fields {
	f := &Fields{Values: map[string]string{}, isSet: map[string]bool{}}
	f.add("State", reflect.ValueOf(s))
	for _, setting := range s.Settings.Explicit() {
		f.Values["Settings["+setting.Key+"]"] = setting.Value
	}
	for n := range s.Networks.Networks() {
		f.add(fmt.Sprintf("Networks[%s]", n.ID), reflect.ValueOf(n.Network))
		for d := range s.Networks.Devices(n.ID) {
			f.add(fmt.Sprintf("Devices[%s/%s]", n.ID, d.Address), reflect.ValueOf(d))
		}
	}
	f.add("Controllers", reflect.ValueOf(s.Networks.Controllers()))
	f.add("Revocations", reflect.ValueOf(s.Networks.Revocations(0)))
	for r := range s.Records.All() {
		f.add(fmt.Sprintf("Records[%s/%q]", r.Collection, r.Key), reflect.ValueOf(r))
	}
	return f
}

// Unset returns the names of the fields that are zero wherever they occur. Data without a value cannot show that a field is lost.
func (f *Fields) Unset() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.isSet)), func(name string) bool { return f.isSet[name] })
}

// Lost returns a line for each of the stored values that these fields lack, or have with another value.
func (f *Fields) Lost(stored map[string]string) (lines []string) {
	for _, place := range slices.Sorted(maps.Keys(stored)) {
		if got := f.Values[place]; got != stored[place] {
			lines = append(lines, fmt.Sprintf("%s is %.80q, but %.80q was stored", place, got, stored[place]))
		}
	}
	return lines
}

// add prints numbers without their String methods, because later versions may reword those.
func (f *Fields) add(place string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			f.add(place, v.Elem())
		}
	case reflect.Struct:
		f.addStruct(place, v)
	case reflect.Slice, reflect.Array:
		f.addList(place, v)
	default:
		if !v.IsZero() {
			f.Values[place] = textOf(v)
		}
	}
}

func textOf(v reflect.Value) string {
	switch {
	case v.CanInt():
		return fmt.Sprint(v.Int())
	case v.CanUint():
		return fmt.Sprint(v.Uint())
	case v.Kind() == reflect.String:
		return fmt.Sprintf("%+q", v.String()) // JSON would change a text that is not UTF-8
	}
	return fmt.Sprint(v.Interface())
}

func (f *Fields) addStruct(place string, v reflect.Value) {
	if address, isText := reflect.TypeAssert[encoding.TextMarshaler](v); isText && v.Type().PkgPath() == "net/netip" {
		if text, _ := address.MarshalText(); len(text) > 0 { // it never fails
			f.Values[place] = string(text)
		}
		return
	}
	for field, value := range v.Fields() {
		if field.IsExported() && field.Type != reflect.TypeFor[fsm.Settings]() { // it also has the defaults, which are not stored
			name := v.Type().Name() + "." + field.Name
			f.isSet[name] = f.isSet[name] || !isEmpty(value)
			f.add(place+"."+field.Name, value)
		}
	}
}

func isEmpty(v reflect.Value) bool { return v.IsZero() || (v.Kind() == reflect.Slice && v.Len() == 0) }

func (f *Fields) addList(place string, v reflect.Value) {
	if isEmpty(v) {
		return
	}
	if v.Type().Elem() == reflect.TypeFor[byte]() {
		content := make([]byte, v.Len())
		reflect.Copy(reflect.ValueOf(content), v)
		f.Values[place] = fmt.Sprintf("%x", content)
		return
	}
	for i := range v.Len() {
		f.add(fmt.Sprintf("%s[%d]", place, i), v.Index(i))
	}
}
