package rootctl

import (
	"fmt"
	"time"
)

// firstYear is the earliest year that the log can store for a peer.
const firstYear = 2020

// checkClock refuses a clock that was never set. The CA of a new cluster would have expired as soon as the clock is right.
func (e *env) checkClock() error {
	if now := e.now(); now.Year() < firstYear {
		return &userError{
			what: fmt.Sprintf("the clock of this machine shows %s, and certificates would get that date", now.UTC().Format(time.DateOnly)),
			hint: "set the clock (timedatectl set-ntp true), then run the command again",
		}
	}
	return nil
}
