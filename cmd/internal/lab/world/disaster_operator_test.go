package world

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

// The simulated operator knows the first table of docs/disaster-recovery.md, and otherwise does what the hints say. A hint that is not in
// the list below fails the test, and so does advice that leads in a circle.

const (
	operatorRounds   = 25
	operatorPatience = 4 * time.Second // between two looks
)

// advice is a hint, and what an operator does about it. follow returns the next error and hint, if any, and where it was printed.
type advice struct {
	pattern string
	follow  func(d *disasters, c *container, match []string) (*container, string)
}

func adviceList() []advice {
	wait := func(*disasters, *container, []string) (*container, string) { return nil, "" }
	rejoin := func(d *disasters, c *container, _ []string) (*container, string) { d.rejoin(c); return nil, "" }
	restart := func(_ *disasters, c *container, _ []string) (*container, string) {
		c.switchOff()
		c.switchOn()
		return nil, ""
	}
	return []advice{
		{`the cluster was restored: .*move (this|its) data directory away`, func(d *disasters, c *container, _ []string) (*container, string) {
			d.checkSuperseded(c)
			if d.revives > 0 {
				d.revives--
				return d.stopAndRun(c, "recover", "--force")
			}
			if d.isLostBeside(c) {
				return d.stopAndRun(c, "recover")
			}
			d.rejoin(c)
			return nil, ""
		}},
		{`this server cannot rejoin|join that cluster: rootctl token create`, rejoin},
		{`otherwise stop rootd on its servers, which keep their state, and run this command again`, (*disasters).stopEarlierEpoch},
		{`restart rootd|start rootd here|start rootd: there is nothing to recover`, restart},
		{`if it is lost, run this here, which shows its plan and asks: rootctl (.* --start=false)`, (*disasters).decideForContainer},
		{`if no other server is left, set restore.from`, (*disasters).decideForContainer},
		{`stop rootd on (m\d) and run rootctl restore there`, func(d *disasters, _ *container, match []string) (*container, string) {
			return d.stopAndRun(d.named(match[1]), "restore")
		}},
		{`start the other servers; .* stop rootd here and run rootctl restore`, (*disasters).startOthersOrRestore},
		{`rootctl recover, on the last survivor|stop rootd on the other voter and run rootctl recover there`, (*disasters).startOthersOrRestore},
		{`rootctl join again.*move this directory away`, func(d *disasters, c *container, _ []string) (*container, string) {
			d.moveAway(c)
			return d.stopAndRun(c, d.lastCommand...)
		}},
		{`there is no store or backup at`, func(d *disasters, c *container, _ []string) (*container, string) {
			return d.decideForContainer(c, []string{"", "restore " + d.files[len(d.files)-1]})
		}},
		{`rootctl server readmit (m\d)`, (*disasters).readmit},
		{`run on an empty machine: rootctl restore (\S+(?: --history \w+)?) --recovery-key`, (*disasters).restoreElsewhere},
		{`rootctl recover --from BACKUP`, func(d *disasters, c *container, _ []string) (*container, string) {
			return d.stopAndRun(c, "recover", "--from", d.someBackup())
		}},
		{`rootctl (recover --from [^\s;]+)`, func(d *disasters, c *container, match []string) (*container, string) {
			return d.stopAndRun(c, strings.Fields(match[1])...)
		}},
		{`choose one: (--history \w+)|restore that moment, and lose what came after it: (--at \S+)`, (*disasters).addFlag},
		{`its first moment is (--at \S+)()`, (*disasters).addFlag},
		{`rootctl backup list shows the full backups|use another copy|list (full )?backups: `, (*disasters).useAnotherBackup},
		{`recover another server|recover from another server`, func(d *disasters, c *container, _ []string) (*container, string) {
			d.moveAway(c)
			return nil, ""
		}},
		{`to restore into it, run rootctl restore on a server|unknown outcome|context deadline exceeded|catching up`, wait},
	}
}

// operate returns a member of a cluster that serves, when no machine has a complaint.
func (d *disasters) operate() *container {
	for round := range operatorRounds {
		serving, _ := d.serving()
		c, complaint := d.nextComplaint(serving)
		switch {
		case complaint != "":
			if round > 0 { // members that can go on have elected a leader by now
				d.follow(c, complaint)
			}
		case serving != nil && !slices.ContainsFunc(d.containers, (*container).isStarting):
			return serving
		case !slices.ContainsFunc(d.containers, (*container).runs):
			d.beginFromNothing()
		}
		time.Sleep(operatorPatience)
	}
	d.Fatalf("after %d rounds, the operator has no serving cluster without complaints", operatorRounds)
	return nil
}

func (c *container) isStarting() bool { return c.runs() && c.running() == nil }

// serving returns a member of the latest epoch, if that has a quorum.
func (d *disasters) serving() (at *container, latest *fsm.State) {
	for _, c := range d.containers {
		if s := c.confirmedState(); s != nil && s.Cluster.Epoch.Compare(d.latestEpoch()) >= 0 {
			return c, s
		}
	}
	return nil, nil
}

// latestEpoch returns the epoch of the last restore that a running machine has.
func (d *disasters) latestEpoch() (latest fsm.Epoch) {
	for _, c := range d.containers {
		if l := c.running(); l != nil && l.Cluster.Network.Mux.Self().Epoch.Compare(latest) > 0 {
			latest = l.Cluster.Network.Mux.Self().Epoch
		}
	}
	return latest
}

// nextComplaint looks at the machines in a random order.
func (d *disasters) nextComplaint(serving *container) (*container, string) {
	for _, i := range d.Perm(len(d.containers)) {
		c := d.containers[i]
		if serving != nil && c.runs() && c.hasVolume() && !d.isMember(c, serving) {
			// "Switch off old machines that cannot reach the new cluster."
			d.until(c.name+" has had the time to notice", time.Minute, elapsed(16*time.Second, c.hasEnded))
			if !c.hasEnded() {
				return c, "this server cannot rejoin"
			}
		}
		if complaint := c.complaint(); complaint != "" {
			return c, complaint
		}
	}
	return nil, ""
}

// elapsed returns a condition that is true after some time, or when another one is.
func elapsed(limit time.Duration, or func() bool) func() bool {
	end := time.Now().Add(limit)
	return func() bool { return or() || time.Now().After(end) }
}

func (d *disasters) isMember(c, serving *container) bool {
	own, l := c.running(), serving.running()
	if own == nil || l == nil {
		return true // its complaint shows what is wrong
	}
	self, s := own.Cluster.Network.Mux.Self(), l.Cluster.View().State()
	_, listed := s.MemberByKeyHash(self.KeyHash)
	return listed && self.Epoch == s.Cluster.Epoch
}

// follow follows a hint, and the hints that this leads to.
func (d *disasters) follow(c *container, complaint string) {
	for range operatorRounds {
		d.logEvent("%s: %s", c.name, strings.ReplaceAll(complaint, "\n", "; "))
		i := slices.IndexFunc(d.advice, func(a compiledAdvice) bool { return a.MatchString(complaint) })
		if i < 0 {
			d.Fatalf("the operator does not know what to do")
		}
		d.count("hints followed")
		if c, complaint = d.advice[i].follow(d, c, d.advice[i].FindStringSubmatch(complaint)); complaint == "" {
			return
		}
	}
	d.Fatal("the hints lead in a circle")
}

type compiledAdvice struct {
	*regexp.Regexp
	follow func(*disasters, *container, []string) (*container, string)
}

func compileAdvice() (all []compiledAdvice) {
	for _, a := range adviceList() {
		all = append(all, compiledAdvice{regexp.MustCompile(a.pattern), a.follow})
	}
	return all
}

// isLostBeside reports whether the operator can reach no member but those that were superseded, like this one.
func (d *disasters) isLostBeside(c *container) bool {
	return !slices.ContainsFunc(d.containers, func(o *container) bool {
		if o == c || d.unreachable[o] || !o.hasVolume() {
			return false
		}
		dir, err := datadir.Inspect(o.dir)
		return err != nil || !dir.Superseded
	})
}

func (d *disasters) named(name string) *container {
	return d.containers[slices.IndexFunc(d.containers, func(c *container) bool { return c.name == name })]
}

// stopAndRun runs rootctl on a machine whose rootd is stopped. If that succeeds, it starts rootd.
func (d *disasters) stopAndRun(c *container, args ...string) (*container, string) {
	c.switchOff()
	d.logEvent("%s: rootctl %s", c.name, strings.Join(args, " "))
	d.lastCommand = args
	var flags []string
	if !c.hasVolume() && !slices.Contains(args, "--name") { // a command from a hint may be complete
		flags = append(c.machineFlags(), "--recovery-key", d.keyFile)
	}
	d.tryReleases(c, slices.Concat(args, flags))
	o, _ := d.runAndAgree(c, slices.Concat(args, flags), func() { d.changeWhileAsked(c) })
	if complaint := o.complaint(); complaint != "" {
		return c, complaint
	}
	c.switchOn()
	return nil, ""
}

func (d *disasters) addFlag(c *container, match []string) (*container, string) {
	return d.stopAndRun(c, slices.Concat(d.lastCommand, strings.Fields(match[1]+match[2]))...)
}

// stopEarlierEpoch switches off the cluster that serves. Its machines come back in a later step.
func (d *disasters) stopEarlierEpoch(c *container, _ []string) (*container, string) {
	for _, o := range d.those(func(o *container) bool { return o.running() != nil }) {
		o.switchOff()
		d.unreachable[o] = true
	}
	return d.stopAndRun(c, d.lastCommand...)
}

// useAnotherBackup takes a saved file, because the store is away or has nothing.
func (d *disasters) useAnotherBackup(c *container, _ []string) (*container, string) {
	if c.hasVolume() {
		return d.stopAndRun(c, "recover", "--from", d.files[len(d.files)-1])
	}
	return d.stopAndRun(c, "restore", d.files[len(d.files)-1])
}

func (d *disasters) startOthersOrRestore(c *container, _ []string) (*container, string) {
	if _, serving := d.serving(); serving != nil && c.running() == nil {
		dir, err := datadir.Inspect(c.dir)
		d.must(err)
		self := dir.Keys.Credential.Self()
		if self.Epoch.Compare(serving.Cluster.Epoch) > 0 { // a leader of an earlier epoch is of no use to it
			return d.stopAndRun(c, "restore")
		}
		if _, listed := serving.MemberByKeyHash(self.KeyHash); !listed {
			d.rejoin(c) // it waits for members of a cluster that was replaced
			return nil, ""
		}
	}
	off := d.those(func(o *container) bool { return o.process == nil && o.hasVolume() && !d.unreachable[o] })
	for _, o := range off {
		o.switchOn()
	}
	if len(off) > 0 {
		return nil, ""
	}
	d.until("there is time for an election", time.Minute, elapsed(6*time.Second, d.hasLeader))
	if d.hasLeader() {
		return nil, ""
	}
	return d.stopAndRun(c, "restore")
}

func (d *disasters) hasLeader() bool {
	at, _ := d.serving()
	return at != nil
}

func (d *disasters) readmit(_ *container, match []string) (*container, string) {
	at, _ := d.serving()
	if at == nil {
		return nil, "" // the quorum was lost since, and the member prints another hint
	}
	if complaint := at.rootctl("member", "readmit", match[1]).complaint(); complaint != "" {
		d.logEvent("readmit: %s", complaint)
	}
	return nil, ""
}

// decideForContainer answers the question of a waiting container: whether the cluster runs, or is lost.
func (d *disasters) decideForContainer(c *container, match []string) (*container, string) {
	switch {
	case d.hasLeader():
		d.rejoin(c)
	case slices.ContainsFunc(d.containers, func(o *container) bool { return o.running() != nil }):
		// Another member is left, and has a complaint of its own.
	case len(match) > 1:
		return d.stopAndRun(c, shellWords(match[1])...)
	default:
		return d.restoreLostCluster(c)
	}
	return nil, ""
}

// shellWords splits a command from a hint. No word in a world has a space.
func shellWords(command string) []string { return strings.Fields(strings.ReplaceAll(command, `"`, "")) }

func (d *disasters) restoreElsewhere(c *container, match []string) (*container, string) {
	d.moveAway(c)
	return d.stopAndRun(c, append([]string{"restore"}, strings.Fields(match[1])...)...)
}

// beginFromNothing is for a world in which nothing runs.
func (d *disasters) beginFromNothing() {
	if left := d.those(func(c *container) bool { return c.hasVolume() && !d.unreachable[c] }); len(left) > 0 {
		for _, c := range left {
			c.switchOff()
			c.switchOn()
		}
		return
	}
	if c, complaint := d.restoreLostCluster(d.pick(d.those(func(c *container) bool { return !c.hasVolume() }))); complaint != "" {
		d.follow(c, complaint)
	}
}

// restoreLostCluster restores some backup to some moment: by hand, or by variables on one or all empty machines.
func (d *disasters) restoreLostCluster(c *container) (*container, string) {
	from, at := d.someBackup(), ""
	if !strings.HasSuffix(from, ".rootd") && d.IntN(3) == 0 {
		at = d.someMoment().UTC().Format(time.RFC3339Nano)
	}
	if d.IntN(2) == 0 {
		return d.stopAndRun(c, "restore", from, "--at", at)
	}
	machines := []*container{c}
	if !strings.HasSuffix(from, ".rootd") && d.IntN(2) == 0 {
		machines = d.those(func(o *container) bool { return !o.hasVolume() })
	}
	for _, o := range machines {
		o.switchOff()
		o.variables.From, o.variables.At, o.variables.KeyFile = from, at, d.keyFile
		d.logEvent("%s: restore.from %s, restore.at %q", o.name, from, at)
	}
	for _, o := range machines {
		o.switchOn()
	}
	time.Sleep(operatorPatience)
	if restored := d.those(func(o *container) bool { return slices.Contains(machines, o) && o.hasVolume() }); len(restored) > 1 {
		d.Errorf("%d containers have restored", len(restored))
	}
	return nil, ""
}

// someBackup returns what the note beside the recovery key names. It may be out of date.
func (d *disasters) someBackup() string {
	all := slices.Concat(d.stores, d.stores[len(d.stores)-1:], d.files[d.IntN(len(d.files)):][:1])
	return all[d.IntN(len(all))]
}

func (d *disasters) someMoment() time.Time {
	return d.model.changes[d.IntN(len(d.model.changes))].ended
}

// moveAway switches a machine off, and leaves it with an empty volume.
func (d *disasters) moveAway(c *container) {
	c.switchOff()
	d.moved++
	if err := os.Rename(c.dir, fmt.Sprint(c.dir, ".old", d.moved)); !os.IsNotExist(err) {
		d.must(err)
	}
}

// remove removes the member of a machine from the cluster, and reports whether that has succeeded.
func (d *disasters) remove(at, c *container) bool {
	complaint := at.rootctl("member", "remove", c.name, "--force", "--allow-outage", "--yes").complaint()
	if complaint != "" {
		d.logEvent("remove %s: %s", c.name, complaint)
	}
	return complaint == ""
}

// rejoin joins a machine with an empty volume and a new token. It leaves the variables as they are.
func (d *disasters) rejoin(c *container) {
	at, state := d.serving()
	if at == nil || at == c {
		return // the complaint stays until the cluster serves
	}
	d.moveAway(c)
	isListed := slices.ContainsFunc(state.Members, func(m fsm.Member) bool { return m.Name == c.name })
	if isListed && !d.remove(at, c) {
		return
	}
	var token admin.NewToken
	at.mustRootctl(&token, "token", "create")
	join := append([]string{"join", token.Text}, c.machineFlags()...)
	complaint := c.rootctl(join...).complaint()
	if strings.Contains(complaint, "if a server has just failed, wait") {
		time.Sleep(state.Settings.MemberDownAfter + operatorPatience)
		complaint = c.rootctl(join...).complaint()
	}
	if complaint != "" {
		d.Fatalf("%s cannot join: %s", c.name, complaint)
	}
	c.switchOn()
	d.until(c.name+" is up", time.Minute, func() bool { return c.confirmedState() != nil })
}
