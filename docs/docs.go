// Package docs holds the pages of the manual, so that rootctl prints the page that matches its own version, on a machine without a
// browser. It contains nothing else: the pages are Markdown, written for people, and generated parts of them are compared with the
// code by tests.
package docs

import "embed"

// Pages are the Markdown files of the manual. Those for operators are at the top, those for developers in internals.
//
//go:embed *.md internals/*.md
var Pages embed.FS
