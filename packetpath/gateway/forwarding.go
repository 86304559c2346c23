package gateway

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
)

// The member of a gateway sends the probes of its checks. A missing answer alone proves nothing, because the host behind the gateway may
// be off. So a check of forwarding fails only while another gateway passes it.

const (
	checkEvery    = 2 * time.Second
	hopCheckEvery = 20 * time.Second
	recheckEvery  = 500 * time.Millisecond // after a probe without an answer
	missedChecks  = 10                     // in a row, for a suspicion
	// A suspicion that no other gateway has confirmed is raised again after so many more probes.
	suspectAgainAfter = 3

	// A check passes steadily if it has had answers for steadyAfter, with no pause of streakEndsAfter, and the last one is fresh. These
	// times are shorter than a suspicion takes. So a host that goes off or returns never shows one gateway failing and another passing.
	freshFor        = 3 * time.Second
	streakEndsAfter = 4500 * time.Millisecond
	steadyAfter     = 5 * time.Second

	// A gateway answers probes once its configuration has the route back. It gets that by a push when it becomes a gateway, and with its
	// next request after an upgrade is finalized.
	newCheckGrace     = 10 * time.Second
	finalizationGrace = 80 * time.Second
)

// answerKey identifies the answers to a check.
type answerKey struct {
	Key
	token uint32
}

// answerLog has the answers to a check that have arrived at this member.
type answerLog struct {
	check       check
	last, since time.Time // since is the first answer of the streak
}

func (l *answerLog) add(now time.Time) {
	if now.Sub(l.last) > streakEndsAfter {
		l.since = now
	}
	l.last = now
}

// checkReport is what a member has seen of a check lately.
type checkReport struct {
	Answered bool `json:"answered,omitempty"`
	Steady   bool `json:"steady,omitempty"`
}

func (l *answerLog) report(now time.Time) checkReport {
	return checkReport{
		Answered: now.Sub(l.last) < streakEndsAfter,
		Steady:   now.Sub(l.last) < freshFor && now.Sub(l.since) >= steadyAfter,
	}
}

// Answered records the answer to a [Probe]. isForwarded reports that the answer has passed a router, so the gateway has not made it.
func (mon *Monitor) Answered(k Key, token uint32, isForwarded bool) {
	mon.mu.Lock()
	defer mon.mu.Unlock()
	log := mon.answers[answerKey{k, token}]
	if log == nil {
		return
	}
	log.add(time.Now())
	// Some gateways send no ICMP errors.
	if ttl := mon.answers[answerKey{k, ttlCheck(k, log.check.Target).token()}]; isForwarded && ttl != nil {
		ttl.add(time.Now())
	}
}

func (mon *Monitor) answersTo(c check) answerLog {
	mon.mu.Lock()
	defer mon.mu.Unlock()
	if log := mon.answers[answerKey{c.Key, c.token()}]; log != nil {
		return *log
	}
	return answerLog{}
}

// callChecks asks a member what it has seen of some checks. The answers have the order of the question. It needs feature level 6.
const callChecks cluster.Call[[]check, []checkReport] = "gateway-checks/1"

// reportChecks answers [callChecks].
func (mon *Monitor) reportChecks(checks []check) []checkReport {
	reports := make([]checkReport, len(checks))
	for i, c := range checks {
		log := mon.answersTo(c)
		reports[i] = log.report(time.Now())
	}
	return reports
}

// runningCheck is the state of a check at the member that sends its probes.
type runningCheck struct {
	check
	checkPlan
	began  time.Time
	sent   time.Time // zero: no probe awaits an answer
	missed int       // in a row
}

// followChecks makes the checks those of a state.
func (p *prober) followChecks(state *fsm.State, now time.Time) {
	if state.Feature() < network.NextHopLevel {
		p.belowLevel = now
	}
	if state.Feature() < RedirectLevel {
		p.belowRedirects = now
	}
	// The addresses of members change without a change of the networks.
	if p.checksFrom == state.Networks && now.Sub(p.planned) < newCheckGrace {
		return
	}
	p.checksFrom, p.planned = state.Networks, now
	running := map[check]*runningCheck{}
	for _, g := range p.gateways {
		for _, r := range g.checks {
			running[r.check] = r
		}
		g.checks = nil
	}
	answers := map[answerKey]*answerLog{}
	for n := range state.Networks.Networks() {
		if len(n.GatewayRoutes) == 0 {
			continue
		}
		for c, plan := range planChecks(state, n.Network) {
			r := running[c]
			if r == nil {
				r = &runningCheck{check: c, began: now}
			}
			r.checkPlan = plan
			p.gateways[c.Key].checks = append(p.gateways[c.Key].checks, r)
			answers[answerKey{c.Key, c.token()}] = &answerLog{check: c}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.answers, func(k answerKey, _ *answerLog) bool { return answers[k] == nil })
	maps.Copy(answers, p.answers)
	p.answers = answers
}

// advance counts the last probe, and reports whether the next one is due.
func (r *runningCheck) advance(lastAnswer, now time.Time) (isDue bool) {
	isAnswered := !lastAnswer.Before(r.sent)
	if isAnswered {
		r.missed = 0
	}
	pause := checkEvery
	switch {
	case !isAnswered && r.missed < missedChecks:
		pause = recheckEvery
	case r.Kind.isAboutSetup():
		pause = hopCheckEvery
	}
	if now.Sub(r.sent) < pause {
		return false
	}
	if !isAnswered {
		r.missed++
	}
	r.sent = now
	return true
}

// isSuspected reports whether the members should be asked about the check after its last probe.
func (r *runningCheck) isSuspected() bool {
	return r.missed >= missedChecks && (r.missed-missedChecks)%suspectAgainAfter == 0
}

// graceHasEnded reports whether the gateway has had the time to get the configuration that a check needs.
func (p *prober) graceHasEnded(r *runningCheck, now time.Time) bool {
	finalized := p.belowLevel
	if r.Kind == CheckRedirect {
		finalized = p.belowRedirects
	}
	return now.Sub(r.began) > newCheckGrace && now.Sub(finalized) > finalizationGrace
}

// runChecks sends the probes of a gateway that are due, and returns the change of its health that this member proposes, if any.
func (p *prober) runChecks(k Key, g *probed, isAnswering bool, now time.Time, date int64) (transition, bool) {
	m := transition{Key: k, from: g.health, to: g.health}
	if !isAnswering || !g.health.works() || !p.devices.Reaches(k.Device) {
		for _, r := range g.checks {
			r.sent, r.missed = time.Time{}, 0
		}
		return m, false
	}
	var stillFailing []string
	hasRecovered := false
	for _, r := range g.checks {
		log := p.answersTo(r.check)
		isDue := r.advance(log.last, now)
		if isDue {
			for _, ip := range r.to {
				p.devices.SendProbe(Probe{Key: k, Kind: r.Kind, To: ip, Token: r.token()})
			}
		}
		seen := log.report(now)
		switch {
		case !g.health.Failing.Has(r.Kind, r.Target):
			isConfigured := !log.last.IsZero() || p.graceHasEnded(r, now)
			if isDue && isConfigured && r.isSuspected() {
				m.suspected = append(m.suspected, *r)
			}
		case r.Kind.isAboutSetup() && seen.Answered: // the failure ends at once, and causes no hold-down
		case seen.Steady:
			hasRecovered = true
		default:
			stillFailing = append(stillFailing, r.name())
		}
	}
	m.to.Failing = checksOf(stillFailing)
	if hasRecovered {
		m.to.State, m.to.Since = Back, date
	}
	return m, m.to != m.from || len(m.suspected) > 0
}

// confirmChecks adds the suspected checks that the members confirm to the new health of their gateways.
func (mon *Monitor) confirmChecks(ctx context.Context, transitions []transition) {
	var question []check
	for _, m := range transitions {
		for _, r := range m.suspected {
			question = slices.Concat(question, []check{r.check}, r.ofPeers())
		}
	}
	if len(question) == 0 {
		return
	}
	answers, isMajority := askMembers(ctx, mon.cluster, callChecks, question, mon.reportChecks)
	if !isMajority {
		return
	}
	seen := map[check]checkReport{}
	for _, answer := range answers {
		for i, r := range answer[:min(len(answer), len(question))] {
			c := question[i]
			seen[c] = checkReport{Answered: seen[c].Answered || r.Answered, Steady: seen[c].Steady || r.Steady}
		}
	}
	date := mon.cluster.View().Clock().Now().UnixMilli()
	for i := range transitions {
		m := &transitions[i]
		for _, r := range m.suspected {
			if r.fails(seen) {
				m.to = m.to.afterFailedCheck(r.check, date)
			}
		}
	}
}

// ofPeers returns the same check of the other gateways.
func (r *runningCheck) ofPeers() (checks []check) {
	for _, a := range r.peers {
		checks = append(checks, check{Key{r.Network, a}, r.Kind, r.Target})
	}
	return checks
}

// fails reports whether the reports of the members confirm the suspicion of a check.
func (r *runningCheck) fails(seen map[check]checkReport) bool {
	anotherPasses := slices.ContainsFunc(r.ofPeers(), func(c check) bool { return seen[c].Steady })
	return !seen[r.check].Answered && (anotherPasses || r.Kind.isAboutSetup())
}
