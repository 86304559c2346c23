package rootctl

import (
	"time"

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
