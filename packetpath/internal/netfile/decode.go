package netfile

import (
	"strings"

	"github.com/BurntSushi/toml"
)

const (
	deviceHeader = "\n[" + keyDevices + "."
	pieceSize    = 32 << 10
)

// decode returns the values of a file.
func decode(text string) (table, error) {
	if top, ok := decodeInPieces(text, pieceSize); ok {
		return top, nil
	}
	return decodeWhole(text)
}

func decodeWhole(text string) (table, error) {
	var top any
	if _, err := toml.Decode(text, &top); err != nil {
		return nil, err
	}
	values, _ := top.(table)
	return values, nil
}

// decodeInPieces cuts a file before the tables of devices. The decoder keeps much about each key until it has ended, which for 100,000
// devices triples its time and memory. ok is false if the pieces do not simply add up, as after a cut inside a text.
func decodeInPieces(text string, size int) (top table, ok bool) {
	first := strings.Index(text, deviceHeader)
	if first < 0 || len(text) <= size {
		return nil, false
	}
	top, err := decodeWhole(text[:first+1])
	if err != nil || top[keyDevices] != nil {
		return nil, false
	}
	devices := table{}
	for rest := text[first+1:]; rest != ""; {
		var piece string
		piece, rest = cutPiece(rest, size)
		values, err := decodeWhole(piece)
		more, _ := values[keyDevices].(table)
		delete(values, keyDevices)
		if err != nil || !addNew(devices, more) || !addNew(top, values) {
			return nil, false
		}
	}
	top[keyDevices] = devices
	return top, true
}

// cutPiece cuts before the first table of a device after size bytes.
func cutPiece(text string, size int) (piece, rest string) {
	if len(text) > size {
		if next := strings.Index(text[size:], deviceHeader); next >= 0 {
			return text[:size+next+1], text[size+next+1:]
		}
	}
	return text, ""
}

// addNew adds keys to a table, and reports whether all were new.
func addNew(to, more table) bool {
	for key, value := range more {
		if _, has := to[key]; has {
			return false
		}
		to[key] = value
	}
	return true
}
