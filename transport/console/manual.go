package console

import (
	"bytes"
	"cmp"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"unicode"

	"github.com/russross/blackfriday/v2"

	"github.com/rootd/rootd/docs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pagename"
)

// manualData is a page of the manual.
type manualData struct {
	title string
	HTML  template.HTML
}

// Title returns the first heading.
func (d *manualData) Title() string { return d.title }

// manual shows the pages of the manual that are built into this program. So they describe its version, and need no internet.
func manual() *page {
	return &page{
		path: "/manual", template: "manual.html", narrows: true,
		show: func(q *request) (any, error) {
			name := pagename.Current(cmp.Or(q.FormValue("page"), "console.md"))
			markdown, err := fs.ReadFile(docs.Pages, name)
			if err != nil {
				return nil, &admin.Error{Status: http.StatusNotFound, Why: "the manual has no page " + name}
			}
			return renderManual(name, markdown), nil
		},
	}
}

// manualLink returns the URL of a place in the manual, such as "backups.md#checks".
func manualLink(place string) string {
	name, anchor, _ := strings.Cut(place, "#")
	return (&url.URL{Path: "/manual", RawQuery: url.Values{"page": {name}}.Encode(), Fragment: anchor}).String()
}

func renderManual(name string, markdown []byte) *manualData {
	const extensions = blackfriday.Tables | blackfriday.FencedCode | blackfriday.NoIntraEmphasis | blackfriday.NoEmptyLineBeforeBlock
	flags := blackfriday.SkipHTML | blackfriday.SkipImages | blackfriday.NoreferrerLinks
	r := &manualRenderer{HTMLRenderer: blackfriday.NewHTMLRenderer(blackfriday.HTMLRendererParameters{Flags: flags}), page: name}
	html := blackfriday.Run(markdown, blackfriday.WithRenderer(r), blackfriday.WithExtensions(extensions))
	return &manualData{title: r.title, HTML: template.HTML(html)} //nolint:gosec // the text is part of this program
}

// manualRenderer makes the links between pages work in the console.
type manualRenderer struct {
	*blackfriday.HTMLRenderer
	page, title string
}

// RenderNode implements [blackfriday.Renderer].
func (r *manualRenderer) RenderNode(w io.Writer, node *blackfriday.Node, entering bool) blackfriday.WalkStatus {
	switch {
	case node.Type == blackfriday.Heading && entering:
		text := plainText(node)
		node.HeadingID, r.title = anchorOf(text), cmp.Or(r.title, text)
	case node.Type == blackfriday.Link && entering:
		node.Destination = []byte(r.resolve(string(node.Destination)))
	}
	if node.Type == blackfriday.Link && len(node.Destination) == 0 {
		return blackfriday.GoToNext // only its text is shown
	}
	return r.HTMLRenderer.RenderNode(w, node, entering)
}

// resolve returns the URL for a link in the page, or "" if it leads to a file that the program does not have, such as source code.
func (r *manualRenderer) resolve(link string) string {
	if strings.HasPrefix(link, "#") || strings.HasPrefix(link, "https://") {
		return link
	}
	place := path.Join(path.Dir(r.page), link)
	name, _, _ := strings.Cut(place, "#")
	if _, err := fs.Stat(docs.Pages, name); err != nil {
		return ""
	}
	return manualLink(place)
}

func plainText(node *blackfriday.Node) string {
	var text bytes.Buffer
	node.Walk(func(inner *blackfriday.Node, _ bool) blackfriday.WalkStatus {
		text.Write(inner.Literal)
		return blackfriday.GoToNext
	})
	return text.String()
}

// anchorOf returns the anchor that GitHub gives to a heading, because the pages link to those.
func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case unicode.IsLetter(r), unicode.IsDigit(r), r == '-', r == '_':
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}
