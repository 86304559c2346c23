package rootctl

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// durationFlag replaces the durations of pflag, which have no days.
type durationFlag time.Duration

// durationVar is like [pflag.FlagSet.DurationVar].
func durationVar(f *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	f.Var((*durationFlag)(p), name, usage)
}

func (d *durationFlag) Type() string { return "duration" }

func (d *durationFlag) String() string {
	if *d == 0 {
		return "0" // the help omits this default
	}
	return human.Duration(time.Duration(*d))
}

func (d *durationFlag) Set(text string) error {
	value, err := human.ParseDuration(text)
	*d = durationFlag(value)
	return err
}

// shortSecondsFlag is a [secondsFlag] for a time that nobody gives in months.
type shortSecondsFlag uint32

func (s *shortSecondsFlag) Type() string   { return "duration" }
func (s *shortSecondsFlag) String() string { return (*secondsFlag)(s).String() }

func (s *shortSecondsFlag) Set(text string) error {
	n, err := admin.ParseShortSeconds(text)
	*s = shortSecondsFlag(n)
	return err
}

// accessEndFlag is a [secondsFlag] that also takes a date.
type accessEndFlag struct {
	secondsFlag
	env *env
}

func (a *accessEndFlag) Set(text string) error {
	n, err := admin.ParseAccessEnd(text, a.env.now())
	a.secondsFlag = secondsFlag(n)
	return err
}

// takeCapitalM lets the flags that have always read 6M as minutes do so, with a warning. Scripts rely on it.
func (e *env) takeCapitalM(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.(type) {
		case *secondsFlag, *accessEndFlag:
			f.Value = &minutesFlag{Value: f.Value, name: f.Name, env: e}
		}
	})
	for _, child := range c.Commands() {
		e.takeCapitalM(child)
	}
}

// minutesFlag passes its text through [env.inMinutes].
type minutesFlag struct {
	pflag.Value
	name string
	env  *env
}

func (m *minutesFlag) Set(text string) error { return m.Value.Set(m.env.inMinutes(m.name, text)) }

// inMinutes returns 6m for 6M and the like, and warns that it does not mean months. It returns other texts as they are.
func (e *env) inMinutes(flag, text string) string {
	_, err := human.ParseDuration(text)
	if !errors.Is(err, human.ErrAmbiguous) {
		return text
	}
	e.note("warning: --%s is read as minutes: %v", flag, err)
	return strings.ToLower(text)
}
