package human

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Stamp formats a time in UTC. It returns "" for the zero time.
func Stamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}

// Span formats an elapsed time with its two largest units: 59s, 3m 20s, 1d 1h.
func Span(d time.Duration) string {
	switch s := int64(max(0, d) / time.Second); {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm %ds", s/60, s%60)
	case s < 86400:
		return fmt.Sprintf("%dh %dm", s/3600, s%3600/60)
	default:
		return fmt.Sprintf("%dd %dh", s/86400, s%86400/3600)
	}
}

// RoughSpan formats an elapsed time with one unit, for a page that stays open while the time goes on: 59 s, 90 min, 3 days.
func RoughSpan(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 2*Day:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/Day)
}

// Integer is the types of counts.
type Integer interface {
	int | int64 | uint32 | uint64
}

// Count formats a number with thousands separators: 1,234,567.
func Count[N Integer](n N) string {
	text, first := strconv.FormatUint(uint64(n), 10), 0
	if n < 0 {
		text, first = strconv.FormatInt(int64(n), 10), 1
	}
	for i := len(text) - 3; i > first; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Plural formats a number with its noun: 1 device, 1,200 devices.
func Plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return Count(n) + " " + many
}

// Bytes formats a size: 512 B, 1.5 GiB.
func Bytes[N Integer](n N) string {
	const prefixes = "KMGT"
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	size, prefix := float64(n)/1024, 0
	for size >= 1024 && prefix < len(prefixes)-1 {
		size, prefix = size/1024, prefix+1
	}
	return fmt.Sprintf("%.1f %ciB", size, prefixes[prefix])
}

// List joins the first texts of a list, and counts the others: "a, b and 5 more".
func List(texts []string, most int) string {
	return ListOf(texts[:min(len(texts), most)], len(texts))
}

// ListOf is [List] for a caller that has only the first texts of a list, and its length.
func ListOf(first []string, total int) string {
	text := strings.Join(first, ", ")
	if total <= len(first) {
		return text
	}
	return strings.TrimSpace(text + " and " + Count(total-len(first)) + " more")
}
