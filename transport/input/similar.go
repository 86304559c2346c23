package input

import (
	"slices"
	"strings"
)

// Similar returns the known word that was probably meant, "" if none is similar.
func Similar(word string, known []string) string {
	best, distance := "", len(word)/2+1
	for _, k := range known {
		if d := editDistance(word, k); d < distance {
			best, distance = k, d
		}
	}
	return best
}

// SimilarName is [Similar] for names that people have chosen. It ignores case, and also finds a name by its beginning.
func SimilarName(name string, known []string) string {
	const shortestPrefix = 3
	name = strings.ToLower(name)
	lower := make([]string, len(known))
	for i := range known {
		lower[i] = strings.ToLower(known[i])
		if len(name) >= shortestPrefix && strings.HasPrefix(lower[i], name) {
			return known[i]
		}
	}
	if similar := Similar(name, lower); similar != "" {
		return known[slices.Index(lower, similar)]
	}
	return ""
}

// editDistance returns the Levenshtein distance.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			next := diagonal
			if a[i] != b[j] {
				next = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], next
		}
	}
	return row[len(b)]
}
