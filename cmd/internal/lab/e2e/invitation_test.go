package e2e_test

import (
	"fmt"
	"net/http"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// invite returns an invitation to the network home, and its path.
func (s *site) invite(flags ...string) (v admin.NewInvitation, at string) {
	s.Helper()
	s.decode(&v, append([]string{"network", "invite", "home"}, flags...)...)
	return v, "/i/" + path.Base(v.Link)
}

func deviceForm(d *device, more ...string) string {
	return form(append(more, "device", d.id.Address.String())...)
}

func TestInvitations(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	v, all := s.visitor(0), s.asking(s.home, 5)
	laptop, phone, barred, late, guest := all[0], all[1], all[2], all[3], all[4]
	s.says("Nothing was changed", "network", "invite", "home", "--dry-run")
	if status, page := v.try(http.MethodGet, "/", ""); status != 0 {
		t.Errorf("a page is served before the first invitation: %s", page)
	}
	brief, briefPath := s.invite("--ttl", "1s")
	once, at := s.invite("--note", "for Ann")
	for _, request := range []string{"GET /", "GET /networks", "GET /signin", "POST /signin", "GET /v1/status", "GET /i/", "GET " + at + "/other"} {
		v.gets(http.StatusNotFound, "not found", request, "")
	}

	// Refusals use nothing up.
	s.ctl("network", "device", "deauthorize", "home", barred.id.Address.String())
	v.gets(http.StatusForbidden, "blocked this device", "POST "+at+"/check", deviceForm(barred))
	v.gets(http.StatusForbidden, "blocked this device", "POST "+at+"/redeem", deviceForm(barred))
	s.ctl("access", "deny", late.id.Address.String(), "--yes")
	v.gets(http.StatusForbidden, "blocked this device", "POST "+at+"/redeem", deviceForm(late))
	s.ctl("access", "forget", late.id.Address.String())
	s.says("is open", "network", "invitation", "revoke", "home", once.ID, "--dry-run")
	v.gets(http.StatusNotFound, "no such invitation", "POST "+at+"x/redeem", deviceForm(laptop))
	v.gets(http.StatusConflict, "not the address of a device", "POST "+at, form("device", "laptop"))
	elsewhere := devices(t, 6, readPlanet(t, s.Members[0]), s.Members[0].UDP)[5]
	elsewhere.hello(t)
	elsewhere.join(t, s.createNetwork("office"))
	v.gets(http.StatusConflict, "is not asking for network", "POST "+at, deviceForm(elsewhere))
	v.gets(http.StatusForbidden, "", "POST "+at, deviceForm(laptop), "Sec-Fetch-Site", "cross-site")

	steps := v.gets(http.StatusOK, "Run as administrator", "GET "+at, "", "User-Agent", "Mozilla/5.0 (Windows NT 10.0)")
	progress := "GET " + regexp.MustCompile(`/i/\w+/progress\?of=[\w-]+`).FindString(steps)
	v.gets(http.StatusAccepted, "No device has used", progress, "")
	for range 2 { // the second time, it is in already
		v.gets(http.StatusOK, "as laptop.home.zt, 10.", "POST "+at+"/redeem", deviceForm(laptop, "host", "laptop.example.net"))
	}
	if code, _ := laptop.join(t, s.home); code != 0 {
		t.Errorf("the invited device gets %v", code)
	}
	v.gets(http.StatusOK, "Your device is authorized", progress, "")
	s.says("invitation "+once.ID, "changes")
	// The width of the column depends on whether the brief invitation has expired yet.
	if list := s.ctl("network", "invitation", "list", "home"); !regexp.MustCompile(once.ID + ` +used +1 of 1`).MatchString(list) {
		t.Errorf("the invitation is not listed as used:\n%s", list)
	}
	v.gets(http.StatusGone, "used up", "POST "+at+"/check", deviceForm(late))
	v.gets(http.StatusGone, "used up", "GET "+at, "")

	spent := at
	many, at := s.invite("--uses", "9")
	v.gets(http.StatusOK, s.home.String(), "GET "+"/i/"+strings.ToUpper(path.Base(at))+".", "")
	// This device confirms no configuration, so the page must not end yet.
	v.gets(http.StatusOK, "Almost there", "POST "+at, form("device", " "+strings.ToUpper(phone.id.Address.String()), "name", "<b>\x1b[2J"))
	v.gets(http.StatusGone, "too old", "GET "+at+"/progress?of=x", "")
	s.says("<b>[2J", "network", "device", "list", "home")
	s.ctl("network", "invitation", "revoke", "home", many.ID)
	v.gets(http.StatusGone, "revoked", "POST "+at+"/redeem", deviceForm(late))
	if _, text := v.try(http.MethodPost, spent+"/redeem", deviceForm(phone)); text != "This device is in the network already." {
		t.Errorf("a spent invitation tells of another device: %s", text)
	}

	_, at = s.invite("--for", "1s", "--uses", "2")
	for range 2 { // a device whose access has ended can be invited again
		v.gets(http.StatusOK, ", until ", "POST "+at+"/redeem", deviceForm(guest))
		eventually(t, "the access ends", func() bool { return strings.Contains(s.ctl("network", "device", "list", "home"), "expired") })
		if code, _ := guest.join(t, s.home); code != vl1.ErrorAccessDenied {
			t.Errorf("after its end, the device gets %v", code)
		}
	}
	v.gets(http.StatusGone, "expired at", "POST "+briefPath+"/redeem", deviceForm(late))
	t.Run("line of an expired invitation", func(t *testing.T) { linesFail(t, brief.Shell) })

	guesses := 0
	for status := 0; status != http.StatusTooManyRequests && guesses < 500; guesses++ {
		status, _ = v.try(http.MethodGet, fmt.Sprint("/i/guess", guesses), "")
	}
	if guesses == 500 {
		t.Error("guessing is not slowed")
	}
	s.says("wrong secrets at the portal from 127.0.0.1", "status")
}

// linesFail runs the line of an invitation that has expired. It must not get as far as the device.
func linesFail(t *testing.T, line string) {
	t.Helper()
	testenv.Program(t, "curl")
	otherKey := regexp.MustCompile(`sha256//\S+`).ReplaceAllString(line, "sha256//"+strings.Repeat("A", 43)+"=")
	for line, why := range map[string]string{line: "expired at", strings.Replace(line, "/i/", "/i/x", 1): "no such invitation", otherKey: "pinned public key"} {
		c := exec.CommandContext(t.Context(), "sh", "-c", line)
		c.Env = []string{"PATH=/usr/bin:/bin"} // without a proxy
		if output, err := c.CombinedOutput(); err == nil || !strings.Contains(string(output), why) {
			t.Errorf("%s: %v, want a failure with %q:\n%s", line, err, why, output)
		}
	}
}

// TestInvitationUsedByTooMany has 60 devices use an invitation for 50 at three members, whose leader is killed meanwhile.
func TestInvitationUsedByTooMany(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3)
	s.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	leader := s.leader(0, "")
	survivor := s.Members[(leader+1)%3]
	all := devices(t, 60, readPlanet(t, survivor), survivor.UDP)
	for _, d := range all {
		d.hello(t)
		d.join(t, s.home)
	}
	_, at := s.invite("--uses", "50")
	var wg sync.WaitGroup
	var told, refused atomic.Int32
	var admitted atomic.Pointer[device]
	for i, d := range all {
		wg.Go(func() {
			for ctx := deadline(t); ctx.Err() == nil; i++ { // as the scripts do
				switch status, text := s.visitor(i%3).try(http.MethodPost, at+"/redeem", deviceForm(d)); status {
				case http.StatusOK:
					if admitted.Store(d); told.Add(1) == 15 {
						s.Members[leader].Kill()
					}
					return
				case http.StatusGone:
					refused.Add(1)
					return
				case http.StatusConflict, http.StatusForbidden, http.StatusNotFound:
					t.Errorf("status %d: %s", status, text)
					return
				}
			}
		})
	}
	wg.Wait()
	n, err := s.Admin((leader+1)%3).ShowNetwork(t.Context(), s.home)
	if err != nil || n.Authorized != 50 || told.Load() != 50 || refused.Load() != 10 {
		t.Errorf("%d were told that they are in, and %d were refused: %+v, %v", told.Load(), refused.Load(), n, err)
	}

	// Without a quorum, a member cannot know that a device is still in.
	s.Members[(leader+2)%3].Kill()
	s.visitor((leader+1)%3).gets(http.StatusServiceUnavailable, "cannot change anything", "POST "+at+"/redeem", deviceForm(admitted.Load()))
}
