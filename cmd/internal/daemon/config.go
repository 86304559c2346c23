package daemon

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/enroll"
	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// Config holds all settings. A setting is a field with tags: its key in the file, its default, its limits and its help text. The
// flags, scripts/rootd.toml and docs/configuration.md come from them. Only this package uses Config; other packages get small Options
// structs.
type Config struct {
	DataDir   string           `key:"data_dir" default:"/var/lib/rootd" help:"Directory for the identity, the planet, its signing key and the log; created if missing."`
	Name      string           `key:"name" help:"Name of this server: letters, digits, dots and dashes. Empty: the host name."`
	Listen    []netip.AddrPort `key:"listen" default:"0.0.0.0:9993,[::]:9993" help:"UDP addresses for devices. 0.0.0.0 serves IPv4, [::] serves IPv6. By default also the other ports in endpoints."`
	Endpoints []netip.AddrPort `key:"endpoints" help:"Public addresses of this server for the planet, in order. Empty: guessed from the network interfaces."`
	Position  string           `key:"position" help:"Latitude and longitude of this server, such as 52.37,4.89. Empty: located by its endpoints."`

	EndpointsByName string `key:"endpoints_by_name" help:"Endpoints for servers that share their settings, such as pods: rootd-0=203.0.113.1:9993,rootd-1=203.0.113.2:9993. Those with the name of this server replace endpoints."`

	Geo       GeoConfig       `section:"geo" help:"Locations of devices, for steering."`
	Cluster   ClusterConfig   `section:"cluster" help:"Connections between servers, with TLS and certificates of the cluster's own CA."`
	Admin     AdminConfig     `section:"admin" help:"The socket for rootctl. Its owner may do everything."`
	Frontends FrontendsConfig `section:"frontends" help:"The HTTP API of ZeroTier's own controller, for front ends such as ztncui and ZTNET."`
	Console   ConsoleConfig   `section:"console" help:"The web console. rootctl console makes a link that logs in."`
	Pages     PagesConfig     `section:"pages" help:"The portal for invitations and sign-in. It is served at tcp.listen."`
	HTTP      HTTPConfig      `section:"http" help:"Metrics for Prometheus, and health checks."`
	Log       LogConfig       `section:"log" help:"The log on standard error."`
	UDP       UDPConfig       `section:"udp" help:"Sockets for devices."`
	TCP       TCPConfig       `section:"tcp" help:"For devices whose UDP is blocked. Limits are per IP address."`
	Crypto    CryptoConfig    `section:"crypto" help:"Cipher suites."`
	Peers     PeersConfig     `section:"peers" help:"Sessions of devices at this server."`
	Limits    LimitsConfig    `section:"limits" help:"Limits for each device. Metrics count what exceeds them."`
	Relay     RelayConfig     `section:"relay" help:"Packets between devices without a direct path."`
	Multicast MulticastConfig `section:"multicast" help:"Multicast groups, in memory only."`
	Backup    BackupConfig    `section:"backup" help:"A store in place of that of rootctl backup set. Use the same values on all servers."`
	Upgrade   UpgradeConfig   `section:"upgrade" help:"Programs that come by rootctl upgrade."`
	Planet    PlanetConfig    `section:"planet" help:"Used once, when the data directory is created."`

	Certificates CertificatesConfig `section:"certificates" help:"The public DNS server for the certificates of devices. It is off until rootctl network certificate on."`

	Join    enroll.JoinConfig    `section:"join" help:"With an empty data directory, rootd joins a cluster in place of founding a root."`
	Restore enroll.RestoreConfig `section:"restore" help:"With an empty data directory, rootd restores a lost cluster."`
}

// GeoConfig configures how peers are located.
type GeoConfig struct {
	Database  string         `key:"database" help:"MaxMind City database (.mmdb). Read again when it changes or on SIGHUP. Default: the database of rootctl geo set."`
	Overrides []geo.Override `key:"overrides" help:"Places of address prefixes, such as \"10.0.0.0/8 52.37,4.89,25 Amsterdam, NL\" with a radius of 25 km. They override the cluster's settings and the database."`
}

// ClusterConfig configures how members reach each other.
type ClusterConfig struct {
	Listen  netip.AddrPort `key:"listen" default:"0.0.0.0:9995" help:"TCP and UDP address for other servers; \"off\" for none. 0.0.0.0 serves IPv6, too."`
	Address string         `key:"address" help:"Host and port at which other servers reach this one. Empty: guessed."`
	Peers   string         `key:"peers" help:"Host and port of other servers, separated by commas. Needed only if all servers have new addresses and cannot find each other; one of them is enough."`
}

// AdminConfig configures the socket for rootctl.
type AdminConfig struct {
	Socket string `key:"socket" help:"Path of the unix socket. Empty: admin.sock in the data directory."`
}

// FrontendsConfig configures the API for front ends.
type FrontendsConfig struct {
	Listen []netip.AddrPort `key:"listen" default:"127.0.0.1:0,[::1]:0" help:"TCP addresses; \"off\" for none. Port 0 means the first port of listen, as in zerotier-one. The token is in authtoken.secret in the data directory."`
}

// PagesConfig is the section [pages].
type PagesConfig struct {
	Proxy netip.AddrPort `key:"proxy" help:"TCP address without TLS, such as 127.0.0.1:9998, for a web server in front of the portal. Its X-Forwarded-For is believed. Empty: none."`
	Check bool           `key:"check" default:"true" help:"Test the portal as a device would, for rootctl status and invitations."`
}

// CertificatesConfig is the section [certificates].
type CertificatesConfig struct {
	Listen []netip.AddrPort `key:"listen" help:"UDP and TCP addresses. Empty: port 53 at the addresses of endpoints, or behind a NAT at those of the network interfaces."`
}

// ConsoleConfig configures the web console.
type ConsoleConfig struct {
	Listen      netip.AddrPort `key:"listen" default:"127.0.0.1:9996" help:"TCP address; \"off\" for none. If other machines can reach it, it uses TLS."`
	Names       string         `key:"names" help:"Host names at which browsers may reach it, separated by commas. IP addresses and localhost always work."`
	Certificate string         `key:"certificate" help:"File with the certificate for TLS and those of its issuers (PEM). Read again when it changes. Empty: rootd makes a self-signed one, and browsers show a warning."`
	Key         string         `key:"key" help:"File with the private key of the certificate (PEM)."`
	Links       netip.AddrPort `key:"links" help:"TCP address, such as 0.0.0.0:9997, for the links of rootctl planet link, and nothing else. Always with TLS. Empty: none."`
	Session     time.Duration  `key:"session" default:"12h" limits:"1m..720h" help:"Time after which users must log in again."`
}

// HTTPConfig configures the listener for metrics and health.
type HTTPConfig struct {
	Listen netip.AddrPort `key:"listen" default:"127.0.0.1:9994" help:"TCP address of /metrics, /healthz and /readyz; \"off\" for none."`
}

// LogConfig configures logging.
type LogConfig struct {
	Level  slog.Level `key:"level" default:"info" help:"Lowest level to log: debug, info, warn or error."`
	Format string     `key:"format" default:"text" limits:"text|json" help:"Format of a line: text or json."`
}

// UDPConfig configures the sockets for clients.
type UDPConfig struct {
	Workers       int           `key:"workers" default:"0" limits:"0..1024" help:"Sockets for each listen address, each with its worker. 0: one per CPU."`
	ReceiveBuffer config.Bytes  `key:"receive_buffer" default:"8MiB" limits:"64KiB..1GiB" help:"Receive buffer of a socket. The kernel may grant less."`
	SendBuffer    config.Bytes  `key:"send_buffer" default:"8MiB" limits:"64KiB..1GiB" help:"Send buffer of a socket. The kernel may grant less."`
	Offload       bool          `key:"offload" default:"true" help:"Use UDP_GRO and UDP_SEGMENT if the kernel has them."`
	BatchWait     time.Duration `key:"batch_wait" default:"400µs" limits:"100µs..5ms or 0s" help:"Longest wait of a busy reader for more packets, which saves CPU time. 0s: never wait. Linux only."`
}

// TCPConfig configures the relay for clients whose UDP is blocked.
type TCPConfig struct {
	Listen          []netip.AddrPort `key:"listen" default:"0.0.0.0:443,[::]:443" help:"TCP addresses, or \"off\". Default beside a web server: port 8443."`
	Connections     int              `key:"connections" default:"1000" limits:"1..1000000" help:"Connections of devices."`
	PageConnections int              `key:"page_connections" default:"500" limits:"1..1000000" help:"Connections to the portal: invitations, sign-in, console and API."`
	PacketRate      float64          `key:"packet_rate" default:"20000" limits:"10..1000000" help:"Packets per second."`
	Queue           config.Bytes     `key:"queue" default:"1MiB" limits:"64KiB..64MiB" help:"Bytes that wait for slow devices."`
}

// CryptoConfig selects cipher suites.
type CryptoConfig struct {
	AES bool `key:"aes" default:"false" help:"Encrypt with AES-GMAC-SIV for clients that support it. Use the same value on all servers."`
}

// PeersConfig configures the sessions of peers at this member.
type PeersConfig struct {
	KeepWarm    time.Duration `key:"keep_warm" default:"25s" limits:"5s..10m or 0s" help:"Send an ECHO after this silence, so that the device's NAT stays open. 0s: never."`
	DrainAtStop time.Duration `key:"drain_at_stop" default:"10s" limits:"1s..10m or 0s" help:"A stop hands off devices until that has made no progress for so long. 0s: stop at once."`
	MaxSessions int           `key:"max_sessions" default:"0" limits:"0..1073741824" help:"Devices with a session at this server; strangers give way. 0: one per 8 KiB of memory."`
	HugePages   bool          `key:"huge_pages" default:"true" help:"Use huge pages for the table of devices."`
}

// LimitsConfig limits the work that one client can cause. A burst is how many may arrive at once.
type LimitsConfig struct {
	NewIdentityRate   float64       `key:"new_identity_rate" default:"10" limits:"0.01..1000000" help:"HELLOs of unknown identities, per second and IPv4 /24 or IPv6 /48."`
	NewIdentityBurst  int           `key:"new_identity_burst" default:"300" limits:"1..1000000" help:"Burst."`
	RekeyRate         float64       `key:"rekey_rate" default:"500" limits:"0.1..1000000" help:"Key agreements with known devices, per second and IPv4 /24 or IPv6 /48."`
	RekeyBurst        int           `key:"rekey_burst" default:"5000" limits:"1..1000000" help:"Burst."`
	ValidationWorkers int           `key:"validation_workers" default:"0" limits:"0..1024" help:"Goroutines that validate new identities. 0: half the CPUs."`
	ValidationQueue   int           `key:"validation_queue" default:"1024" limits:"1..1048576" help:"Identities that wait for validation. Others are dropped."`
	HelloRate         float64       `key:"hello_rate" default:"10" limits:"0.1..1000000" help:"HELLOs per second."`
	HelloBurst        int           `key:"hello_burst" default:"20" limits:"1..1000000" help:"Burst."`
	WhoisRate         float64       `key:"whois_rate" default:"200" limits:"0.1..1000000" help:"Addresses in WHOIS requests per second."`
	WhoisBurst        int           `key:"whois_burst" default:"5000" limits:"1..1000000" help:"Burst."`
	EchoRate          float64       `key:"echo_rate" default:"6" limits:"0.1..1000000" help:"ECHOs per second."`
	EchoBurst         int           `key:"echo_burst" default:"12" limits:"1..1000000" help:"Burst."`
	PlanetInterval    time.Duration `key:"planet_interval" default:"10s" limits:"1s..1h" help:"Shortest time between two planets for one device."`
}

// RelayConfig limits relayed traffic, in bytes of UDP payload.
type RelayConfig struct {
	SourceRate           config.Bytes  `key:"source_rate" default:"64MiB" limits:"16KiB..1024GiB or 0" help:"Bytes per second from one device. 0: no limit."`
	DestinationRate      config.Bytes  `key:"destination_rate" default:"64MiB" limits:"16KiB..1024GiB or 0" help:"Bytes per second to one device. 0: no limit."`
	IntroductionInterval time.Duration `key:"introduction_interval" default:"30s" limits:"1s..1h or 0s" help:"Time between two RENDEZVOUS for the same devices, unless their paths change or ports are predicted. 0s: never send one."`
	IntroductionRate     float64       `key:"introduction_rate" default:"200" limits:"0.01..1000000" help:"RENDEZVOUS per second and sender."`
	IntroductionBurst    int           `key:"introduction_burst" default:"5000" limits:"1..1000000" help:"Burst."`
	PredictionPorts      string        `key:"prediction_ports" default:"9950-9981" help:"UDP ports that measure NATs, so that more devices get a direct path; \"off\" for none. Closed or taken ports do no harm."`
	Express              string        `key:"express" default:"off" limits:"auto|native|off" help:"auto: relay in the network driver, see rootctl help relays. native: never in generic mode; the other end of a veth then needs GRO."`
}

// MulticastConfig limits the state of multicast groups.
type MulticastConfig struct {
	GroupsPerPeer int     `key:"groups_per_peer" default:"1024" limits:"1..1048576" help:"Groups that one device may subscribe to."`
	GatherMax     int     `key:"gather_max" default:"234" limits:"1..255" help:"Addresses in each of the up to nine answers to a GATHER. More than 234 do not fit into an IPv6 packet of 1,280 bytes."`
	GatherRate    float64 `key:"gather_rate" default:"2000" limits:"0.1..1000000" help:"GATHERs per second and device. Every 8 addresses in an answer count as one more."`
	GatherBurst   int     `key:"gather_burst" default:"10000" limits:"1..1000000" help:"Burst."`
}

// BackupConfig configures automatic backups. All members need the same values, because the leader makes the backups.
type BackupConfig struct {
	Store         string        `key:"store" help:"A directory, preferably on another disk or machine, or s3://BUCKET/PREFIX. Default: the store of the cluster."`
	Every         time.Duration `key:"every" default:"1h" limits:"1s..168h" help:"Time between backups."`
	MaxAge        time.Duration `key:"max_age" default:"0s" limits:"1s..8760h or 0s" help:"Report a problem if the newest verified backup is older. 0s: three times backup.every."`
	Recipients    string        `key:"recipients" help:"Public keys of age (age1...) that can open the secrets, separated by commas. Empty: backups without secrets."`
	KeepLast      int           `key:"keep_last" default:"2" limits:"1..1000" help:"Newest backups to keep."`
	KeepHourly    int           `key:"keep_hourly" default:"24" limits:"0..10000" help:"Number of hourly backups to keep."`
	KeepDaily     int           `key:"keep_daily" default:"7" limits:"0..10000" help:"Number of daily backups to keep."`
	KeepWeekly    int           `key:"keep_weekly" default:"5" limits:"0..10000" help:"Number of weekly backups to keep."`
	KeepMonthly   int           `key:"keep_monthly" default:"12" limits:"0..10000" help:"Number of monthly backups to keep."`
	S3Endpoint    string        `key:"s3_endpoint" help:"URL of the S3 server, such as https://minio.example.net:9000."`
	S3Region      string        `key:"s3_region" help:"Region. Empty: ask the server."`
	S3Credentials string        `key:"s3_credentials" help:"File with the access key, the secret key and any session token, one on each line, readable by its owner only. Empty: from the environment."`
}

// UpgradeConfig decides whether this member runs programs from the network.
type UpgradeConfig struct {
	Accept bool `key:"accept" default:"true" help:"Run a program that is signed by a key in upgrade.pub, in the data directory. false: take none."`
}

// PlanetConfig is used only when the data directory is created.
type PlanetConfig struct {
	WorldID uint64 `key:"world_id" help:"World ID, up to 16 hexadecimal digits. Empty: random."`
}

// DefaultConfig returns the defaults.
func DefaultConfig() Config {
	var c Config
	config.SetDefaults(allSettings(), &c)
	return c
}

// AdminSocket returns the path of the admin socket.
func (c *Config) AdminSocket() string {
	return cmp.Or(c.Admin.Socket, filepath.Join(c.DataDir, "admin.sock"))
}

// Workers returns the number of sockets for each listen address.
func (c *Config) Workers() int {
	return cmp.Or(c.UDP.Workers, runtime.GOMAXPROCS(0))
}

// ValidationWorkers returns the number of goroutines that check identities.
func (c *Config) ValidationWorkers() int {
	return cmp.Or(c.Limits.ValidationWorkers, max(1, runtime.GOMAXPROCS(0)/2))
}

// allSettings returns the settings of [Config] in the order of the documentation.
var allSettings = sync.OnceValue(func() []*config.Setting {
	return config.Of(reflect.TypeFor[Config](), "Name and addresses of this server.")
})

// Invocation is the parsed command line.
type Invocation struct {
	Config  Config
	File    string // configuration file, "" if none was named
	Check   bool   // only check the configuration
	Version bool   // only print the version
	Reload  bool   // only ask the running rootd for a turn

	namesDataDir bool             // by a flag
	unknown      []config.Unknown // all other environment variables
}

// usualFile is the configuration of the member that is installed on a machine.
const usualFile = "/etc/rootd/rootd.toml"

// parseInvocation is [ParseArgs] with the file usual, if that exists and the command line names no other member.
func parseInvocation(args []string, usage io.Writer, usual string) (*Invocation, error) {
	inv, err := ParseArgs(args, usage)
	if inv == nil || inv.File != "" || inv.namesDataDir || inv.Version {
		return inv, err
	}
	if _, missing := safefs.Stat(usual); errors.Is(missing, fs.ErrNotExist) {
		return inv, err
	}
	return ParseArgs(append([]string{"-config", usual}, args...), usage)
}

// ParseArgs reads the configuration: defaults, then the file, then the environment, then flags. It reports all mistakes together
// in a [config.Mistakes]. For -help it writes the help to usage and returns [flag.ErrHelp].
//
// If only settings are wrong, it also returns the others: the program that serves may be newer, and know more of them.
func ParseArgs(args []string, usage io.Writer) (*Invocation, error) {
	return parseWith(os.Environ(), args, usage)
}

func parseWith(environment, args []string, usage io.Writer) (*Invocation, error) {
	inv := &Invocation{Config: DefaultConfig()}
	l := config.NewLoader(allSettings(), &inv.Config)

	flags := flag.NewFlagSet("rootd", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&inv.File, "config", "", "")
	flags.BoolVar(&inv.Check, "check", false, "")
	flags.BoolVar(&inv.Version, "version", false, "")
	flags.BoolVar(&inv.Reload, "reload", false, "")
	var given []func() // applied after the file
	for _, s := range allSettings() {
		set := func(text string) error { given = append(given, func() { l.Flag(s, text) }); return nil }
		if _, isBool := s.Value(&inv.Config).(*bool); isBool {
			flags.BoolFunc(s.Flag(), s.Help, set)
		} else {
			flags.Func(s.Flag(), s.Help, set)
		}
	}
	err := missingValue(flags, args)
	if err == nil {
		err = flags.Parse(args)
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		writeUsage(usage)
		return nil, flag.ErrHelp
	case err != nil:
		return nil, fmt.Errorf("%w (rootd -help lists the flags)", err)
	case flags.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q: settings are flags, rootd -help lists them", flags.Arg(0))
	}

	flags.Visit(func(f *flag.Flag) { inv.namesDataDir = inv.namesDataDir || f.Name == "data-dir" })
	if inv.File != "" {
		err = l.File(inv.File)
	}
	inv.unknown = l.Environment(environment)
	for _, set := range given {
		set()
	}
	inv.Config.Endpoints, _ = inv.Config.ownEndpoints() // the rules report the error
	if err == nil {
		err = l.Check(inv.Config.rules)
	}
	return inv, err
}

// missingValue refuses a flag that would take the next flag as its value.
func missingValue(flags *flag.FlagSet, args []string) error {
	known := func(arg string) *flag.Flag {
		name, ok := strings.CutPrefix(arg, "-")
		if !ok {
			return nil
		}
		return flags.Lookup(strings.TrimPrefix(name, "-"))
	}
	for i := 0; i+1 < len(args); i++ {
		f := known(args[i])
		if f == nil {
			continue
		}
		if b, ok := f.Value.(interface{ IsBoolFlag() bool }); ok && b.IsBoolFlag() {
			continue
		}
		i++
		if next, _, _ := strings.Cut(args[i], "="); known(next) != nil {
			return fmt.Errorf("-%s has no value: the flag %s follows it", f.Name, next)
		}
	}
	return nil
}

// writeUsage writes the text of rootd -help.
func writeUsage(w io.Writer) {
	c := DefaultConfig()
	fmt.Fprint(w, `rootd is a ZeroTier root server.

Usage: rootd [-config FILE] [flags]

  -config FILE
	Read settings from a TOML file. Flags override the file. Without -config and
	-data-dir, rootd reads /etc/rootd/rootd.toml if it exists.
  -check
	Check the configuration, print mistakes and warnings, and exit.
  -reload
	Make the running rootd hand over to a new process, with this configuration and
	the installed program. Wait for the turn, and exit.
  -version
	Print the version and exit.

With an empty data directory, rootd creates an identity, a planet and its signing key.
With -join-token it joins a cluster instead, and with -restore-from it restores one.

Each setting is also an environment variable: -log-level is ROOTD_LOG_LEVEL. Variables
override the file, and flags override both.

Settings (with their key in the file):

`)
	for _, s := range allSettings() {
		p := s.Value(&c)
		fmt.Fprintf(w, "  -%s %s\n\t%s\n\t[%s", s.Flag(), config.Kind(p), s.Help, s.Key)
		if v := config.Text(p); v != "" {
			fmt.Fprintf(w, ", default %s", v)
		}
		fmt.Fprintln(w, "]")
	}
}

// maxSocketPath is the longest path of a unix socket on Linux, in bytes.
const maxSocketPath = 107

// rules calls complain for each setting that breaks a rule other than its limits. An empty text is ignored.
func (c *Config) rules(complain func(key, what string)) {
	if c.DataDir == "" {
		complain("data_dir", "must not be empty")
	}
	if c.Name != "" && !join.ValidName(c.Name) {
		complain("name", fmt.Sprintf("%q is not a server name: use up to 63 letters, digits, dots and dashes, beginning with a letter or digit", c.Name))
	}
	complain("listen", checkListen(c.Listen))
	complain("endpoints", checkEndpoints(c.Endpoints))
	if _, err := c.ownEndpoints(); err != nil {
		complain("endpoints_by_name", err.Error())
	}
	if c.Position != "" {
		if _, err := geo.ParsePoint(c.Position); err != nil {
			complain("position", err.Error())
		}
	}
	if c.Cluster.Address != "" {
		if err := join.CheckAddress(c.Cluster.Address); err != nil {
			complain("cluster.address", err.Error())
		}
	}
	for _, a := range splitList(c.Cluster.Peers) {
		if err := join.CheckAddress(a); err != nil {
			complain("cluster.peers", err.Error())
		}
	}
	if p := c.AdminSocket(); len(p) > maxSocketPath {
		complain("admin.socket", fmt.Sprintf("%s has %d bytes, but the path of a unix socket has at most %d: set a shorter one", p, len(p), maxSocketPath))
	}
	if (c.Console.Certificate == "") != (c.Console.Key == "") {
		complain("console.certificate", "must be set together with console.key")
	}
	if slices.Contains(datadir.BuiltinWorlds[:], c.Planet.WorldID) {
		complain("planet.world_id", fmt.Sprintf("%016x is the ID of a planet that is built into clients: use another one, or none for a random one", c.Planet.WorldID))
	}
	if _, _, err := parsePredictionPorts(c.Relay.PredictionPorts); err != nil {
		complain("relay.prediction_ports", err.Error())
	}
	complain(c.Backup.check())
	for _, file := range []struct{ key, path string }{
		{"join.token_file", c.Join.TokenFile},
		{"join.return_file", c.Join.ReturnFile},
		{"restore.key_file", c.Restore.KeyFile},
		{"restore.passphrase_file", c.Restore.PassphraseFile},
	} {
		if enroll.HasSecret(file.path) { // the error for the missing file would put it into the log
			complain(file.key, "must be the path of a file, but is the secret itself: save it in a file")
		}
	}
	if c.Join.Token != "" && c.Join.TokenFile != "" {
		complain("join.token", "must not be set together with join.token_file")
	}
	if within, err := filepath.Rel(c.DataDir, c.Join.ReturnFile); c.Join.ReturnFile != "" && err == nil && filepath.IsLocal(within) {
		complain("join.return_file", "is in the data directory, and would be lost with it: choose another volume or disk")
	}
}

// MemberName returns the configured name, or one from the host name.
func (c *Config) MemberName() string {
	if c.Name != "" {
		return c.Name
	}
	host, err := os.Hostname()
	if err == nil && join.ValidName(host) {
		return host
	}
	return "m1"
}

// splitList splits a list at commas and spaces.
func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

func checkListen(list []netip.AddrPort) string {
	if len(list) == 0 {
		return `needs at least one address, such as "0.0.0.0:9993"`
	}
	for i, ap := range list {
		if ap.Port() != 0 && slices.Contains(list[:i], ap) {
			return fmt.Sprintf("%s is listed twice", ap)
		}
		if ap.Addr().IsMulticast() {
			return fmt.Sprintf("%s is a multicast address", ap)
		}
	}
	return ""
}

func checkEndpoints(list []netip.AddrPort) string {
	if len(list) > vl1.MaxEndpoints {
		return fmt.Sprintf("%d endpoints: a planet holds at most %d per root, keep the best", len(list), vl1.MaxEndpoints)
	}
	for i, ap := range list {
		switch a := ap.Addr(); {
		case slices.Contains(list[:i], ap):
			return fmt.Sprintf("%s is listed twice", ap)
		case ap.Port() == 0:
			return fmt.Sprintf("%s has port 0: name the port that devices send to", ap)
		case a.IsUnspecified(), a.IsMulticast(), a.IsLinkLocalUnicast():
			return fmt.Sprintf("%s cannot be reached by devices: name a public address", ap)
		}
	}
	return ""
}

// Warnings returns what is allowed but probably unintended, one sentence each.
func (c *Config) Warnings() []string {
	return slices.Concat(datadir.EndpointWarnings(c.Endpoints), problem.Texts(c.risks()), problem.Texts(c.portClashes()))
}

// risks returns what is allowed, but makes the root less safe.
func (c *Config) risks() (ws []problem.Problem) {
	if a := c.HTTP.Listen; a.IsValid() && !a.Addr().IsLoopback() && !a.Addr().IsPrivate() {
		ws = append(ws, problem.MetricsExposed.Newf("", "metrics are served on %s without a password: keep it behind a firewall", a))
	}
	for _, a := range c.Frontends.Listen {
		if !a.Addr().IsLoopback() {
			ws = append(ws, problem.FrontEndsExposed.Newf(a.String(),
				"the API for front ends listens on %s, and its token is sent without encryption: keep it in a network that you trust", a))
		}
	}
	if c.Backup.Store != "" && c.Backup.Recipients == "" {
		ws = append(ws, problem.BackupWithoutSecrets.New("",
			"backups hold no secrets: the root's identity and the planet's signing key are not in them. "+
				"To include them, set backup.recipients"))
	}
	return ws
}

const s3Scheme = "s3://"

// options opens the store that is configured, if there is one.
func (c *BackupConfig) options(scratch string) (o agent.ServerOptions, err error) {
	if c.Store == "" {
		return o, nil
	}
	if o.Store, err = c.open(scratch); err != nil {
		return o, err
	}
	if c.Recipients != "" {
		if o.Seal, err = snapshot.SealTo(splitList(c.Recipients)...); err != nil {
			return o, err
		}
	}
	o.Every, o.MaxAge, o.Keep = c.Every, c.MaxAge, c.keep()
	return o, nil
}

func (c *BackupConfig) keep() agent.Keep {
	return agent.Keep{Last: c.KeepLast, Hourly: c.KeepHourly, Daily: c.KeepDaily, Weekly: c.KeepWeekly, Monthly: c.KeepMonthly}
}

// open opens the configured store.
func (c *BackupConfig) open(scratch string) (agent.Store, error) {
	o := agent.S3Options{Endpoint: c.S3Endpoint, Region: c.S3Region, Scratch: scratch}
	if err := o.ReadCredentials(c.S3Credentials); err != nil {
		return nil, err
	}
	return agent.Open(c.Store, o)
}

// check returns what is wrong with the section as a whole.
func (c *BackupConfig) check() (key, what string) {
	if c.Store == "" {
		return "", ""
	}
	if c.Recipients != "" {
		if _, err := snapshot.SealTo(splitList(c.Recipients)...); err != nil {
			return "backup.recipients", err.Error()
		}
	}
	if c.MaxAge != 0 && c.MaxAge < c.Every {
		return "backup.max_age", fmt.Sprintf("%v is less than backup.every, %v: every backup would be too late", c.MaxAge, c.Every)
	}
	where, isS3 := strings.CutPrefix(c.Store, s3Scheme)
	switch bucket, _, _ := strings.Cut(where, "/"); {
	case !isS3 && !filepath.IsAbs(c.Store):
		return "backup.store", fmt.Sprintf("%q is neither an absolute path nor s3://BUCKET/PREFIX", c.Store)
	case isS3 && bucket == "":
		return "backup.store", "names no bucket: s3://BUCKET/PREFIX"
	case isS3 && c.S3Endpoint == "":
		return "backup.s3_endpoint", "must be set for a store that begins with s3://, such as https://s3.eu-central-1.amazonaws.com"
	case isS3:
		if _, err := agent.NewS3(agent.S3Options{Endpoint: c.S3Endpoint, Bucket: bucket}); err != nil {
			return "backup.s3_endpoint", err.Error()
		}
	}
	return "", ""
}
