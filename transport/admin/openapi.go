package admin

import (
	"encoding/json"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/internal/limits"
)

// This file describes the routes in OpenAPI 3.0, which more generators read than 3.1.

type descriptionRequest struct{}

const descriptionPath = "/v1/openapi.json"

var _ = stream("GET "+descriptionPath, "describe the API", "These routes and their types", "OpenAPI 3.0",
	func(_ *Server, _ Source, _ *descriptionRequest, w http.ResponseWriter, _ *http.Request) error {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(OpenAPI()) // the client may have disconnected
		return nil
	})

const apiSummary = "Operates a cluster of rootd, and its networks. A change of a network or a device lists in `set` the names of the " +
	"settings that it sets; all others stay. Fields and routes are added, never changed or removed: ignore fields that you do not know. " +
	"maxLength counts bytes of UTF-8. Texts must not have control characters, except for tabs and line breaks with x-multiline. " +
	"`rootctl help admin-api` explains the rest."

type object = map[string]any

// OpenAPI returns the description of all routes, in JSON.
func OpenAPI() []byte {
	types := schemas{}
	for _, r := range routes { // first, because no field of a type is required if a request has the type
		if r.isBody() {
			types.of(r.request, inRequest)
		}
	}
	paths := map[string]object{}
	for _, r := range routes {
		if paths[r.path] == nil {
			paths[r.path] = object{}
		}
		paths[r.path][strings.ToLower(r.method)] = r.operation(types)
	}
	failure := object{"description": "What has failed, why, and what to do", "content": jsonContent(types.answer(reflect.TypeFor[Error]()))}
	token := object{"type": "http", "scheme": "bearer", "description": "From rootctl api-token create. The unix socket needs none."}
	text, err := json.MarshalIndent(object{
		"openapi":  "3.0.3",
		"info":     object{"title": "rootd admin API", "version": "1", "description": apiSummary},
		"servers":  []object{{"url": "/"}},
		"security": []object{{"token": []string{}}},
		"paths":    paths,
		"components": object{
			"schemas": types, "responses": object{"Failure": failure}, "securitySchemes": object{"token": token},
		},
	}, "", " ")
	if err != nil {
		panic(err) // plain data
	}
	return append(text, '\n')
}

func jsonContent(s *schema) object { return object{"application/json": object{"schema": s}} }

var markdownLink = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)

// withoutLinks keeps only the text of links to the manual, which lead nowhere outside it.
func withoutLinks(markdown string) string { return markdownLink.ReplaceAllString(markdown, "$1") }

func (r *route) operation(types schemas) object {
	o := object{
		"operationId": r.operationID(), "summary": withoutLinks(r.help),
		"responses": object{"200": r.success(types), "default": object{"$ref": "#/components/responses/Failure"}},
	}
	if parameters := r.parameters(types); len(parameters) > 0 {
		o["parameters"] = parameters
	}
	if body := r.requestBody(types); body != nil {
		if !r.long {
			body["x-max-bytes"] = r.maxBody
		}
		o["requestBody"] = body
	}
	return o
}

// operationID returns a name such as getNetworksByIdDevices. It changes only with the route, so generated code keeps its names.
func (r *route) operationID() string {
	path := variable.ReplaceAllString(strings.TrimPrefix(r.path, "/v1/"), "by/$1")
	words := strings.FieldsFunc(path, func(c rune) bool { return strings.ContainsRune("/-._", c) })
	for i, word := range words {
		words[i] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.ToLower(r.method) + strings.Join(words, "")
}

// requestFields returns the fields of a request that is not the body as a whole.
func (r *route) requestFields() []reflect.StructField {
	if r.isBody() || r.request.Kind() != reflect.Struct {
		return nil
	}
	return reflect.VisibleFields(r.request)
}

// parameters describes what [route.decode] reads from the URL, and the header of [Once].
func (r *route) parameters(types schemas) (all []object) {
	add := func(in, name string, t reflect.Type, shape *limits.Shape) {
		s := types.of(t, inRequest)
		types.addLimits(s, shape)
		all = append(all, object{"name": name, "in": in, "required": in == "path", "schema": s})
	}
	if r.request.Kind() != reflect.Struct {
		add("path", variable.FindStringSubmatch(r.path)[1], r.request, r.shape)
	}
	for _, f := range r.requestFields() {
		for _, in := range []string{"path", "query"} {
			if name := f.Tag.Get(in); name != "" {
				add(in, name, f.Type, r.shape.Field(name).Shape)
			}
		}
	}
	if r.method != http.MethodGet && r.access != ownState {
		add("header", IdempotencyHeader, reflect.TypeFor[string](), &limits.Shape{Kind: limits.Text, Max: maxKey})
	}
	return all
}

// requestBody returns nil if the route takes none.
func (r *route) requestBody(types schemas) object {
	if r.isBody() {
		s := types.of(r.request, inRequest)
		types.addLimits(s, r.shape)
		return object{"required": true, "content": jsonContent(s)}
	}
	fields := r.requestFields()
	at := slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Tag.Get("body") != "" })
	if at < 0 {
		return nil
	}
	content := binaryContent()
	if fields[at].Type.Kind() == reflect.String {
		content = object{"text/plain": object{"schema": &schema{Type: "string"}}}
	}
	return object{"description": withoutLinks(fields[at].Tag.Get("body")), "content": content}
}

func binaryContent() object {
	return object{"application/octet-stream": object{"schema": &schema{Type: "string", Format: "binary"}}}
}

func (r *route) success(types schemas) object {
	var content object
	switch {
	case r.list != "":
		list := types.answer(r.answerType)
		content = jsonContent(&schema{Type: "object", Properties: map[string]*schema{r.list: nullable(list)}, Required: []string{r.list}})
	case r.answerType != nil:
		content = jsonContent(types.answer(r.answerType))
	case r.path == descriptionPath:
		content = jsonContent(&schema{Type: "object", Additional: &schema{Nullable: true}})
	case strings.HasPrefix(r.answer, "lines"): // the schema is that of each line
		content = object{"application/jsonl": object{"schema": types.answer(reflect.TypeFor[line]())}}
	default:
		content = binaryContent()
	}
	answer := object{"description": r.answer, "content": content}
	if r.method == http.MethodGet {
		const meaning = "No quorum has confirmed the answer. It may lack the changes of so many seconds."
		answer["headers"] = object{StaleHeader: object{"description": meaning, "schema": &schema{Type: "integer"}}}
	}
	return answer
}
