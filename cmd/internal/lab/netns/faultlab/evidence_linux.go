package faultlab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// evidence returns the name of a file about a step.
func (l *lab) evidence(s *judge.Step, extension string) string {
	return filepath.Join(l.dir, fmt.Sprintf("fault-%d-%s.%s", s.Number, strings.ReplaceAll(s.Name, ", ", "-"), extension))
}

// keepState writes down the paths of the devices that are out, and where the members believe them to be.
func (l *lab) keepState(ctx context.Context, s *judge.Step, unwell []*faults.Probe) {
	text := fmt.Appendf(nil, "%s\nout: %v\nrelays:%s\n", time.Now().Format(faults.ClockFormat), unwell, l.Routes())
	file := l.evidence(s, "txt")
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	go func() {
		defer cancel()
		for _, d := range l.devices {
			text = fmt.Appendf(text, "\n== %v, %v\n%s", d, d.address, d.paths(ctx))
		}
		for _, m := range l.members {
			out, _ := l.rootctl(ctx, m, "peer", "list", "--timeout", "1s") // a member that is down has no list
			text = fmt.Appendf(text, "\n== %s, %v\n%s", m.Name, m.endpoints(), out)
		}
		_ = os.WriteFile(file, text, 0o600) // only an aid: the capture has the same facts
	}()
}

// keepCapture writes the packets of a step that has broken a rule.
func (l *lab) keepCapture(s *judge.Step, began time.Time) error {
	return l.internet.WriteCapture(l.evidence(s, "pcap"), began.Add(-10*time.Second))
}
