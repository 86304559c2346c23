package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
)

const (
	// maxStateFormat is the newest format of a state that this version reads. Package fsm defines the formats; a test in
	// cmd/internal/rootctl compares the two.
	maxStateFormat = 8

	// legacyStateFormat is the limit of a [Client] from before the parameter max_format. It never changes. The clients of feature
	// levels 3 and 4 send the same bytes, so a lower limit for the first would also refuse the second.
	legacyStateFormat = 6
)

// formatLimit returns the newest state format that the client reads, or 0 if there is no limit.
func (q *snapshotRequest) formatLimit(r *http.Request) int {
	isLegacyClient := q.MaxFormat == 0 && strings.HasPrefix(r.UserAgent(), "Go-http-client/")
	if isLegacyClient {
		return legacyStateFormat
	}
	return q.MaxFormat // other clients, such as curl, only store the bytes
}

// formatGuard holds back a snapshot until its head is complete, and refuses it if the client cannot read its format.
// The head decides, not this member's own state: the snapshot may come from a leader with a later version.
type formatGuard struct {
	out    io.Writer
	limit  int // 0: none
	held   []byte
	passed bool
}

func (g *formatGuard) Write(b []byte) (int, error) {
	if g.passed || g.limit == 0 {
		return g.out.Write(b)
	}
	g.held = append(g.held, b...)
	head, _, complete := bytes.Cut(g.held, []byte("\n"))
	if !complete {
		return len(b), nil
	}
	if err := checkStateFormat(head, g.limit); err != nil {
		return 0, err
	}
	g.passed = true
	if _, err := g.out.Write(g.held); err != nil {
		return 0, err
	}
	return len(b), nil
}

// checkStateFormat returns a refusal if the [SnapshotHead] in line announces a format above limit.
func checkStateFormat(line []byte, limit int) error {
	var head struct {
		Meta struct {
			Software    string `json:"software"`
			StateFormat int    `json:"state_format"`
		} `json:"meta"`
	}
	if err := json.Unmarshal(line, &head); err != nil {
		return fmt.Errorf("cannot read the head of the snapshot: %w", err)
	}
	if head.Meta.StateFormat <= limit {
		return nil
	}
	return &Error{
		Status: http.StatusConflict,
		Why:    fmt.Sprintf("this rootctl is too old: the cluster's state has format %d, and it reads up to %d", head.Meta.StateFormat, limit),
		Hint:   fmt.Sprintf("use rootctl %s or later; nothing was written", head.Meta.Software),
	}
}
