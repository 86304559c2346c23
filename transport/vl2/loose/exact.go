package loose

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// ExactUint reads a whole number from 0 to most, also as a text of decimal digits. Unlike [Uint], it never guesses.
func ExactUint(v any, most uint64) (n uint64, ok bool) {
	switch v := v.(type) {
	case json.Number:
		n, err := strconv.ParseUint(v.String(), 10, 64)
		if err == nil {
			return n, n <= most
		}
		f, err := v.Float64() // such as 22.0
		whole := err == nil && f >= 0 && f < 1<<53 && f == math.Trunc(f)
		return uint64(f), whole && uint64(f) <= most
	case string:
		n, err := strconv.ParseUint(strings.Trim(v, " \t"), 10, 64)
		return n, err == nil && n <= most
	}
	return 0, false
}

// ExactBool reads true and false, also as 1 and 0 or as a text. Null and the empty text are false. Unlike [Bool], it never guesses.
func ExactBool(v any) (b, ok bool) {
	switch strings.ToLower(String(v, "?")) {
	case "1", "t", "true":
		return true, true
	case "0", "f", "false", "":
		return false, true
	}
	return false, v == nil
}
