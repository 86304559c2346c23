package records

import "encoding/json"

func marshal(plainData any) json.RawMessage {
	b, _ := json.Marshal(plainData)
	return b
}

// keepUnknown adds to next the fields that a newer version has written: those that stored has, and its round trip understood has not.
// It also looks into objects, but not into lists.
func keepUnknown(next, stored, understood json.RawMessage) json.RawMessage {
	if string(stored) == string(understood) {
		return next
	}
	var nextFields, storedFields, understoodFields map[string]json.RawMessage
	if !isObject(next, &nextFields) || !isObject(stored, &storedFields) || !isObject(understood, &understoodFields) {
		return next
	}
	for name, value := range storedFields {
		known, isKnown := understoodFields[name]
		switch now, isSet := nextFields[name]; {
		case !isKnown && !isSet:
			nextFields[name] = value
		case isKnown && isSet:
			nextFields[name] = keepUnknown(now, value, known)
		}
	}
	return marshal(nextFields)
}

func isObject(raw json.RawMessage, fields *map[string]json.RawMessage) bool {
	return json.Unmarshal(raw, fields) == nil && *fields != nil
}
