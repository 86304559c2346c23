package admin

import (
	_ "embed"
	"strings"
)

// fieldComments has a line "Type.Field comment" for each field of this package that has a comment. Reflection cannot read comments, so
// TestReference copies them from the source.
//
//go:embed openapi_fields.txt
var fieldComments string

// commentOf returns the comment of a field, or "".
func commentOf(typeName, field string) string {
	_, rest, _ := strings.Cut(fieldComments, "\n"+typeName+"."+field+" ")
	comment, _, _ := strings.Cut(rest, "\n")
	return comment
}

// described adds a text to a schema, before the description that its type may have.
func described(s *schema, text string) *schema {
	switch {
	case text == "":
	case s.Ref != "": // a reference takes no other keyword
		s = &schema{AllOf: []*schema{s}, Description: text}
	case s.Description != "":
		s.Description = text + " (" + s.Description + ")"
	default:
		s.Description = text
	}
	return s
}
