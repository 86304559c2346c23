package network

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// CanonicalExtra returns a JSON object without spaces and with sorted keys, or nil if the object is empty.
func CanonicalExtra(b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, nil
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var m map[string]any
	if err := d.Decode(&m); err != nil {
		return nil, fmt.Errorf("%w fields of other programs: %w", ErrInvalid, err)
	}
	if len(m) == 0 {
		return nil, nil
	}
	return json.Marshal(m)
}

// patchExtra returns a JSON object with the keys of patch replaced. A null in patch removes the key. Both are results of
// [CanonicalExtra], and so is the result.
func patchExtra(extra, patch []byte) []byte {
	merged, changes := map[string]json.RawMessage{}, map[string]json.RawMessage{}
	_ = json.Unmarshal(extra, &merged) // empty, or a valid object
	_ = json.Unmarshal(patch, &changes)
	for key, value := range changes {
		if merged[key] = value; string(value) == "null" {
			delete(merged, key)
		}
	}
	if len(merged) == 0 {
		return nil
	}
	b, _ := json.Marshal(merged) // the values are valid JSON
	return b
}
