package portal

import "net/http"

// reportMove returns the handler at which the script of a move reports a state.
func (p *Portal) reportMove(state string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, a, err := p.applicationOf(r)
		if err == nil {
			err = p.Admission.ReportMove(r.Context(), codeOf(r), a, state)
		}
		p.answerScript(w, "ok", err)
	}
}
