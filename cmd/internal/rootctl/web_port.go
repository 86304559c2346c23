package rootctl

import (
	"fmt"

	"github.com/rootd/rootd/cmd/internal/host/webport"
)

// leaveWebPort keeps a new member from taking the port of a web server, and returns what the operator must know. Call it before the
// member starts.
func (e *env) leaveWebPort() (warnings []string) {
	if e.listeners == nil || e.instance != "" { // a further rootd on a machine has no TCP port for devices
		return nil
	}
	listeners := e.listeners()
	if !listeners.Has(webport.HTTPS) {
		return nil
	}
	note, err := webport.Leave(e.dataDir, listeners)
	if err != nil {
		const warning = "%s has TCP port 443: set tcp.listen to another port, or rootd may take it at the next boot (%v)"
		return []string{fmt.Sprintf(warning, note.Holder(), err)}
	}
	return []string{note.Advice()}
}

// noteWebPort is leaveWebPort for commands without a list of warnings.
func (e *env) noteWebPort() {
	for _, warning := range e.leaveWebPort() {
		e.note("! %s", warning)
	}
}

// webPort returns the default TCP port of this member.
func (e *env) webPort() uint16 {
	if note, _ := webport.Read(e.dataDir); note != nil { // rootd reports a damaged note
		return note.Port
	}
	return webport.HTTPS
}
