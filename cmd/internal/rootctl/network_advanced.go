package rootctl

import (
	"github.com/spf13/pflag"

	"github.com/rootd/rootd/transport/admin"
)

// advancedOptions are the settings of a network that few operators need.
type advancedOptions struct {
	window string
	relays []string
}

func (o *advancedOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.window, "certificate-window", "30m", "how much older than its own a certificate may be that a device accepts, 5m to 2h")
	f.StringArrayVar(&o.relays, "relay", nil, "ZeroTier address of a node that clients from 1.16 on stay in contact with; can be repeated")
}

func (o *advancedOptions) addTo(c *admin.Change, given func(string) bool) (err error) {
	markGiven(c.Mark, given, []flagSetting{{"certificate-window", &c.CertificateWindowSeconds}, {"relay", &c.Relays}})
	if given("certificate-window") {
		c.CertificateWindowSeconds, err = admin.ParseCertificateWindow(o.window)
	}
	if err == nil {
		c.Relays, err = admin.ParseRelays(o.relays...)
	}
	if err != nil {
		return &userError{err: err, usage: true}
	}
	return nil
}
