package main

import (
	"slices"
	"strings"
)

// section is the part of a page below one heading.
type section struct{ page, heading, text string }

func sectionsOf(p page) (all []section) {
	inCode := false
	for line := range strings.Lines(p.text) {
		if strings.HasPrefix(line, "```") {
			inCode = !inCode
		}
		isHeading := !inCode && strings.HasPrefix(line, "#")
		if isHeading || len(all) == 0 {
			all = append(all, section{page: p.name, heading: strings.Trim(strings.ReplaceAll(line, "`", ""), "# \n")})
		}
		all[len(all)-1].text += markdownLink.ReplaceAllString(line, "$1")
	}
	return all
}

// searchPages returns the sections that contain all words, in any case. Those with the words in their heading come first.
func searchPages(pages []page, words []string) []section {
	hasWords := func(text string) bool {
		text = strings.ToLower(text)
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, strings.ToLower(word)) })
	}
	var inHeading, inText []section
	for _, p := range pages {
		for _, s := range sectionsOf(p) {
			switch {
			case hasWords(s.heading):
				inHeading = append(inHeading, s)
			case hasWords(s.text):
				inText = append(inText, s)
			}
		}
	}
	return append(inHeading, inText...)
}
