// Package scripts holds the files with which rootctl installs the service on a machine without a package.
package scripts

import "embed"

// Files are the systemd unit, the default configuration and the settings of the kernel.
//
//go:embed rootd.service rootd.toml sysctl.conf
var Files embed.FS
