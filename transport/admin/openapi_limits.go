package admin

import (
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/internal/limits"
)

// addLimits writes the limits that the gate enforces into the schema of a request, and into the schemas that it refers to.
func (all schemas) addLimits(s *schema, shape *limits.Shape) {
	if len(s.AllOf) == 1 {
		s = s.AllOf[0]
	}
	if s.Ref != "" {
		s = all[strings.TrimPrefix(s.Ref, schemaPath)]
	}
	switch shape.Kind {
	case limits.Text:
		s.MaxLength, s.Multiline = shape.Max, shape.Multiline
	case limits.Binary, limits.JSON:
		s.MaxBytes = shape.Max
	case limits.List:
		s.MaxItems = shape.Max
		all.addLimits(s.Items, shape.Elem)
	case limits.Object:
		for _, f := range shape.Fields {
			all.addLimits(s.Properties[f.Name], f.Shape)
			if f.Required && !slices.Contains(s.Required, f.Name) {
				s.Required = append(s.Required, f.Name)
			}
		}
	}
}
