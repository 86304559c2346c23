package console

import (
	"fmt"
	"html/template"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// functions are the template functions. Most of them format numbers and times.
var functions = template.FuncMap{
	"ago": ago, "span": span, "count": count[int], "bytes": size, "percent": percent, "plural": plural, "menu": menu,
	"count32": count[uint32], "count64": count[uint64], "cpu": func(f float64) int { return int(100 * f) },
	"stamp":    stamp,
	"made":     func(planet uint64) template.HTML { return stamp(time.UnixMilli(int64(planet))) },
	"duration": duration,
	"manual":   manualLink,
	"choices":  choices, "plainChoices": plainChoices, "withChoice": withChoice,
	"join":       join,
	"moment":     func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05Z") }, // a value for rootctl restore --at
	"tenths":     func(f float64) string { return fmt.Sprintf("%.1f", f) },                   // unlike printf, it takes a pointer too
	"left":       left,
	"seconds":    func(n int64) string { return span(time.Duration(n) * time.Second) },
	"sentence":   admin.Sentence,
	"withStamps": withStamps,
	"role":       admin.RoleName,
	"segment":    url.PathEscape,
	"cluster":    clusterMenu,
	"clones":     admin.CloneText,
	"cloneHint":  func() string { return admin.CloneHint },
	"words":      func(list any) string { return strings.ReplaceAll(join(list), "\n", " ") },
	"service":    func(s admin.NetworkService) *admin.NetworkService { return &s },
	"dns": func(d admin.DNS) string {
		return strings.TrimSpace(d.Domain + " " + strings.ReplaceAll(join(d.Servers), "\n", " "))
	},
	"dict": func(pairs ...any) map[string]any {
		m := map[string]any{}
		for i := 0; i+1 < len(pairs); i += 2 {
			m[fmt.Sprint(pairs[i])] = pairs[i+1]
		}
		return m
	},
	"clusterPart":  clusterPart,
	"summarize":    summarize,
	"editorLines":  editorLines,
	"changedLines": changedLines,
	"isText":       func(f admin.FieldChange) bool { return strings.Contains(f.Before+f.After, "\n") },
	"unnamed":      func(s admin.ReachSide) int { return s.Devices - len(s.Names) },
	"subject":      func(s string) string { return strings.Replace(s, "member", "server", 1) }, // of a webhook
}

// join formats a slice with one element per line.
func join(list any) string {
	var all []string
	for _, v := range reflect.ValueOf(list).Seq2() {
		all = append(all, fmt.Sprint(v.Interface()))
	}
	return strings.Join(all, "\n")
}

// stamp formats a time in UTC. console.js shows it in the time zone of the browser. In an attribute, only the text remains.
func stamp(t time.Time) template.HTML {
	const layout = `<time datetime="2006-01-02T15:04:05Z">2006-01-02 15:04 UTC</time>`
	return template.HTML(t.UTC().Format(layout)) //nolint:gosec // a time has no markup
}

var timeInText = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`)

// withStamps escapes a text, and formats the RFC 3339 times in it with [stamp].
func withStamps(text string) template.HTML {
	marked := timeInText.ReplaceAllStringFunc(template.HTMLEscapeString(text), func(found string) string {
		t, err := time.Parse(time.RFC3339, found)
		if err != nil {
			return found
		}
		return string(stamp(t))
	})
	return template.HTML(marked) //nolint:gosec // the text is escaped
}

// duration formats a length of time as people write it, such as "10 minutes". It returns "" for 0.
func duration(seconds uint32) string {
	text := admin.SecondsText(seconds)
	if text == "" {
		return ""
	}
	number, unit := text[:len(text)-1], map[byte]string{'s': "second", 'm': "minute", 'h': "hour", 'd': "day"}[text[len(text)-1]]
	if number != "1" {
		unit += "s"
	}
	return number + " " + unit
}

// ago returns how long ago something was.
func ago(t time.Time) string {
	switch d := time.Since(t); {
	case t.IsZero():
		return "never"
	case d < 5*time.Second:
		return "just now"
	default:
		return span(d) + " ago"
	}
}

// left returns how far away an end is.
func left(end time.Time) string {
	if d := time.Until(end); d > 0 {
		return "in " + span(d.Round(time.Second))
	}
	return ago(end)
}

// Short names for the formats that most pages use.
func span(d time.Duration) string           { return human.RoughSpan(d) }
func count[N human.Integer](n N) string     { return human.Count(n) }
func plural(n int, one, many string) string { return human.Plural(n, one, many) }
func size(n uint64) string                  { return human.Bytes(n) }

// percent rounds down, so that 100 % means all.
func percent(part, whole int) int {
	if whole == 0 {
		return 0
	}
	return 100 * part / whole
}
