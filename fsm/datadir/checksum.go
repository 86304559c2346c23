package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/rootd/rootd/transport/input"
)

// checksumField holds the checksum in a JSON file. Versions that lack it ignore the field, and drop it when they write the file.
const checksumField = "checksum"

// ErrChecksum is returned for a JSON file whose content does not match its checksum.
var ErrChecksum = errors.New("wrong checksum")

// MarshalChecked returns an object as indented JSON, with a checksum. One wrong digit would otherwise pass as another value.
func MarshalChecked(object any) ([]byte, error) {
	text, err := json.MarshalIndent(object, "", "  ")
	if err != nil {
		return nil, err
	}
	sum, _, err := checksums(text)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(bytes.TrimSuffix(text, []byte("\n}")), ",\n  %q: %q\n}\n", checksumField, sum), nil
}

// UnmarshalChecked reads what [MarshalChecked] wrote. It accepts a file without a checksum. After [ErrChecksum] the object is filled, too.
func UnmarshalChecked(text []byte, object any) error {
	if err := input.JSON(text, object); err != nil {
		return err
	}
	computed, stored, err := checksums(text)
	if err == nil && stored != "" && stored != computed {
		return ErrChecksum
	}
	return err
}

// checksums returns the CRC-32 of an object's other fields, and the one that it names. Neither layout nor order of its fields counts,
// and fields of later versions do.
func checksums(text []byte) (computed, stored string, err error) {
	var fields map[string]json.RawMessage
	if err := input.JSON(text, &fields); err != nil {
		return "", "", err
	}
	if field, ok := fields[checksumField]; ok {
		if err := json.Unmarshal(field, &stored); err != nil {
			return "", "", err
		}
		delete(fields, checksumField)
	}
	compact, err := json.Marshal(fields)
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(compact)), stored, err
}

func writeChecked(write writeFunc, dir, name string, object any) error {
	text, err := MarshalChecked(object)
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return write(dir, name, text, 0o644)
}
