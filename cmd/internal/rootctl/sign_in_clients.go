package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// showsNoSignInLink reports whether a client has one of the versions that show a link only for the sign-in of ZeroTier Central.
func showsNoSignInLink(version string) bool {
	v := make([]int, 3)
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]); err != nil {
		return false
	}
	return slices.Compare(v, []int{1, 8, 5}) >= 0 && slices.Compare(v, []int{1, 10, 6}) <= 0
}

// needsSignInPage reports whether a device has to sign in, now or when its access ends, but cannot show its link.
func needsSignInPage(s *admin.SignInStatus, d *admin.FoundDevice) bool {
	hasSignIn := slices.ContainsFunc(s.Networks, func(p admin.SignInPolicy) bool { return p.Network == d.Network })
	willEnd := d.Authorized && d.Owner != "" && !d.Until.IsZero()
	return hasSignIn && showsNoSignInLink(d.Version) && (willEnd || d.State() == admin.DeviceWaiting || d.State() == admin.DeviceExpired)
}

// noteClientsWithoutLink names the devices whose users cannot find the sign-in by themselves.
func (e *env) noteClientsWithoutLink(ctx context.Context, s *admin.SignInStatus) {
	if s.Provider == nil || len(s.Networks) == 0 {
		return
	}
	var names []string
	for _, version := range []string{"1.8", "1.10"} { // there was no release 1.9
		for q := (admin.DeviceSearch{Version: version, Limit: admin.MaxDevicePage}); ; {
			page, err := e.rootd().SearchDevices(ctx, &q)
			if err != nil { // an older rootd has no search, and the status is complete without this note
				return
			}
			for i := range page.Devices {
				if d := &page.Devices[i]; needsSignInPage(s, d) {
					names = append(names, cmp.Or(d.Name, d.Address.String()))
				}
			}
			if page.Next == "" || page.Next == q.Page { // a server that repeats a page must not make the command hang
				break
			}
			q.Page = page.Next
		}
	}
	if len(names) == 0 {
		return
	}
	const shown = 5
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += ", ..."
	}
	e.note("note: %s ZeroTier 1.8.5 to 1.10.6, which shows no sign-in link: %s. Upgrade ZeroTier, or send the users to %s",
		plural(len(names), "device runs", "devices run"), list, strings.TrimSuffix(s.Callback, "/callback"))
}
