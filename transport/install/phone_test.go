package install_test

import (
	"net/url"
	"testing"

	"github.com/rootd/rootd/transport/install"
)

func TestPhoneLink(t *testing.T) {
	link := install.PhoneLink([]byte{0xfb, 0xff})
	if u, err := url.Parse(link); err != nil || u.Query().Get("planet") != "+/8=" || u.Query().Get("v") != "1" {
		t.Errorf("PhoneLink = %s (%v), want a query with v=1 and the planet +/8=", link, err)
	}
}
