# What can be done here: `make help`.

SHELL       := bash
.SHELLFLAGS := -eu -o pipefail -c
MAKEFLAGS   += --no-print-directory
.DEFAULT_GOAL := help

GO       ?= go
PKGS     ?= ./...
DURATION ?=
CLIENTS  ?= 200
RELAY    ?=
BENCH    ?= .
COUNT    ?= 1
FUZZTIME ?= 30s
RELEASE  ?= e1fbaa18
BASE     ?= e1fbaa18
VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)

BUILD    := github.com/rootd/rootd/fsm/build

# Programs, tests and the programs that tests start are compiled alike, so each package is compiled once. Like a release, they have no
# debug information, which saves a sixth of the time. For a debugger, use go build.
export CGO_ENABLED := 0
export GOFLAGS     += -trimpath -gcflags=all=-dwarf=false

# make lint runs vet. Results are not cached, because Go does not see the sources of the programs that tests start.
# Many tests wait, so more packages run than there are cores. Their heaps are small, and need not be collected as often as by default.
CORES := $(shell getconf _NPROCESSORS_ONLN)
GOGC  := 400
TEST   = GOGC=$(GOGC) $(GO) test -vet=off -count=1 -p $(shell echo $$(($(CORES) + 2)))

# The tag leaves out long tests that need large libraries, and packages without tests are not compiled at all.
QUICK  = -short -tags quick $$($(GO) list -e -f '{{if or .TestGoFiles .XTestGoFiles .Error}}{{.ImportPath}}{{end}}' $(PKGS))

# The short tests that take longest. make test skips them; make race, and so .ci/run, runs them.
SLOW_TESTS := CertificatesExpire ClientsStayOnTheirPort DataOfLevel4 DefaultRouteOutlivesItsExitNodes DetourThroughAThirdMember \
	DevicesFindTheirMembersInSeconds DevicesRoamBeforeAFailover HalfCutOffMemberWaitsOnce KilledDuringARepair LastSeenOutlastsRestarts \
	LeaderThatNobodyReachesGivesWay MemberThatReturnsServesAgain OutAfterLostRevocations OutStaysOutInPartition \
	PeersShowTheirPresentAddressAtAnyMember PortsArePredicted RaftMetricsAreServed ReadsAreCurrentOrMarked RemovedMemberIsDrainedFirst \
	RescueFarAway TwoOfThreeAreDamaged UpstreamDeviceChangesItsPlanet VotersSurviveTheLossOfARegion WhyAtAnyMember \
	WhyWithMembersInTrouble WrongClockWhileCutOff
SLOW_TESTS += AFarClusterDoesNotFlap AloneWithoutQuorum DamageWhileRunning EntriesWhileALongLogIsCompacted HangingDiskOfALeader \
	LargeStateCausesFewSnapshots LogIsLimitedByBytes PreferredLeader StopWithAHangingDisk WhoShallVote
SLOW_TESTS += TrialDealsEachKindOfFault
SLOW_TESTS += HandoffOfBothFamiliesOfAClient JoinKilled RootFollowsNoLink SaveKilled

# It links two programs. make test-jobs runs it.
SLOW_TESTS += ProgramOfAnOlderVersion

space := $() $()

.PHONY: help
help: ## Print this list
	@awk 'BEGIN {FS = ":.*## "} /^[a-z-]+:.*## / {printf "  make %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## Build rootd, rootctl, rootswarm and the demo into bin/
	@mkdir -p bin
	@$(GO) build -ldflags '-w -X $(BUILD).version=$(VERSION)' -o bin/ ./cmd/...

.PHONY: run
run: build ## Run a demo: a root of three members and a swarm of clients, with a live table [DURATION=60s] [CLIENTS=200] [RELAY=1]
	@exec bin/demo -clients $(CLIENTS) $(if $(DURATION),-duration $(DURATION)) $(if $(RELAY),-relay)

.PHONY: test
test: ## Run the quick tests, and the main job with real processes [PKGS=./...]
	@$(TEST) -skip '^Test($(subst $(space),|,$(strip $(SLOW_TESTS))))$$' $(QUICK)

# The main jobs with real processes: join, rolling restart, rolling upgrade and rollback, restore. make test does not run them.
JOB_TESTS    := OneTokenForSeveralMachines|RollingRestart|NextVersion|Restore|ProgramOfAnOlderVersion
JOB_PACKAGES := ./cmd/internal/lab/e2e ./cmd/internal/rootctl ./cmd/internal/lab/compat

.PHONY: test-jobs
test-jobs: ## Run the long tests of the main jobs, with real processes: join, rolling upgrade, restore
	@$(TEST) -parallel 4 -timeout 15m -run '^Test($(JOB_TESTS))$$' $(JOB_PACKAGES)

.PHONY: nightly
nightly: ## Run all tests, and the checks that are too slow for .ci/run; .ci/nightly --list prints the parts [PARTS="e2e fuzz"]
	@.ci/nightly $(PARTS)

# Each package gets half of the cores: idle threads of the Go runtime take time from the other packages.
TEST_ALL = $(TEST) -cpu $$((($(CORES) + 1) / 2)) -parallel $(or $(PARALLEL),4) -timeout $(or $(TIMEOUT),40m)

.PHONY: test-all
test-all: ## Run all tests [PKGS=./...] [TIMEOUT=40m] [PARALLEL=4]
	@$(TEST_ALL) $(PKGS)

# If a package is named on its command line, Go holds the output back until all its tests have ended.
.PHONY: test-package
test-package: ## Run all tests of one package, and print each failure at once PKG=./cmd/internal/lab/world [TIMEOUT=40m] [PARALLEL=4]
	@cd $(or $(PKG),$(error name the directory of the package: make test-package PKG=./cmd/internal/lab/world)) && $(TEST_ALL)

.PHONY: test-long
test-long: ## Run all tests of the packages that have more than the quick ones
	@$(MAKE) test-all PKGS="$$(git grep -l --untracked 'testing\.Short()' -- '*.go' | sed 's|^|./|; s|/[^/]*$$||' | sort -u | xargs)"

.PHONY: test-timed
test-timed: drain ## Run the tests that judge by time, and so need an idle machine
	@ROOTD_IDLE_MACHINE=1 $(TEST) ./cmd/internal/lab/e2e -parallel 2 -timeout 30m -v \
		-run 'Test(PolicyOnRealClients|PolicyChangesUnderTraffic|ServiceThroughput|Why|WhyInTheOtherDirection)$$'

# Tests that start programs also need binfmt_misc, in which Debian's package registers qemu.
# TestBuffers reads SO_MEMINFO, which qemu does not pass on whole.
.PHONY: test-arm
test-arm: ## Run the quick tests for 32-bit ARM; needs qemu-user-static [PKGS=./...]
	@GOARCH=arm GOARM=6 $(TEST) -exec qemu-arm-static -short -skip '^(TestMainJob|TestBuffers)$$' -timeout 2h $(PKGS)

# These packages only compute, and the race detector slows them down: a passphrase would take up to 40 s.
NO_RACE := golang.org/x/crypto/scrypt crypto/internal/fips140/edwards25519/...

# One processor: in Go 1.26 all timers of a synctest bubble share one context of the race detector, which crashes if two threads use it.
# The detector compares the order of accesses, so it finds races on one processor, too.
# It also tracks all memory, so larger heaps save nothing.
.PHONY: race
race: GOGC := 100
race: ## Run the quick tests with the race detector, but for those that only start programs, which are built without [PKGS=./...]
	@CGO_ENABLED=1 $(TEST) -race -cpu 1 -parallel 2 $(NO_RACE:%=-gcflags=%=-race=false) -timeout 30m \
		-skip '^(TestMainJob|TestProgramOfAnOlderVersion)$$' $(QUICK)

.PHONY: bench
bench: ## Run the benchmarks [PKGS=./...] [BENCH=regexp] [COUNT=1]
	@$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -count $(COUNT) $(PKGS)

.PHONY: fuzz
fuzz: ## Fuzz every target in turn [PKGS=./...] [FUZZTIME=30s]
	@GO=$(GO) scripts/fuzz.sh $(FUZZTIME) $(PKGS)

.PHONY: lint
lint: ## Check format, vet, linters, import arrows, the heads of if in new code
	@GO=$(GO) scripts/lint.sh

.PHONY: vulnerabilities
vulnerabilities: ## Check that the code calls nothing with a known vulnerability [VULNDB=https://vuln.go.dev]
	@GO=$(GO) scripts/vulnerabilities.sh $(PKGS)

.PHONY: api
api: ## Check that the exported Go API is compatible with the promised one
	@GO=$(GO) scripts/api.sh

.PHONY: api-promise
api-promise: api ## Promise the exported Go API as it is now, for a release
	@GO=$(GO) scripts/api.sh promise

.PHONY: nearest
nearest: ## Steer devices in all cities to twelve members in virtual time, then keep calm [DEVICES=5000] [CALM=5m] [DATABASE=no|exact|wrong]
	$(GO) test -timeout 0 -parallel 1 -v -run 'TestNearestMember/$(DATABASE)' ./cmd/internal/lab/world \
		-globe.devices $(or $(DEVICES),5000) -globe.calm $(or $(CALM),5m)

.PHONY: worlds
worlds: ## Run whole members in virtual time for long: random faults, dying leaders, a calm day [WORLD_TIME=6h] [SEED=0]
	$(GO) test -timeout 0 -v -run 'TestPromisesInTrouble|TestLeaderDies|TestNoQuorum|TestCalm|TestLowBandwidthMode|TestDeliveryAgainstModel' ./cmd/internal/lab/world \
		-world.time $(or $(WORLD_TIME),6h) -world.seed $(or $(SEED),0) -world.deaths 20 -world.calm 24h -world.quiet 3h -world.deliveries 50

.PHONY: replay
replay: ## Deal the lab's faults to whole members in virtual time; a seed repeats exactly [SEED=1] [DEVICE=strict1] [ARGS=-help]
	@$(GO) build -o bin/ ./cmd/internal/lab/replay
	@exec bin/replay -go $(GO) -seeds $(or $(SEED),1) $(if $(DEVICE),-device $(DEVICE)) $(ARGS)

.PHONY: crowd
crowd: ## Run six and six members and a crowd through deaths, upgrades and a restore, in virtual time [DEVICES=5000] [SEED=1] [ARGS=-half-cores]
	@$(MAKE) --no-print-directory replay ARGS="-events all -wait 20m -crowd $(or $(DEVICES),5000) $(ARGS)"

.PHONY: damage
damage: ## Damage random files of a lone member, and as many in a cluster, in virtual time [DAMAGES=1000] [SEED=1]
	@$(TEST) ./cmd/internal/lab/world -timeout 0 -v -run 'TestDamage' -world.damages $(or $(DAMAGES),1000) -world.seed $(or $(SEED),1)

.PHONY: weather
weather: ## Run two clusters of six through loss, queues and dead links in virtual time, and count their idle bytes [WEATHER=1h] [SEEDS=3] [SEED=1]
	$(GO) test -timeout 0 -v -run 'Weather|TestLossToTheOther|TestDeadMemberResets|TestDeadCluster|TestContinent|TestIdle' ./cmd/internal/lab/world \
		-world.weather $(or $(WEATHER),1h) -world.seeds $(or $(SEEDS),3) -world.seed $(or $(SEED),1)

.PHONY: disasters
disasters: ## Run random histories of faults and restores, with an operator who follows the hints [HISTORIES=1000] [SEED=1] [RELEASE=e1fbaa18]
	@$(call build-release,$(RELEASE)); \
	$(TEST) ./cmd/internal/lab/world -timeout 0 -v -run 'TestDisasters' -world.histories $(or $(HISTORIES),1000) -world.seed $(or $(SEED),1) \
		-world.releases "$$dir/bin"

.PHONY: sites
sites: ## Place the voters of random clusters with joins, failures and jitter: no change may lower what is survived [CLUSTERS=10000] [SEED=1]
	@$(TEST) ./fsm/replica -timeout 0 -run TestRandomClusters -sites.clusters $(or $(CLUSTERS),10000) -sites.seed $(or $(SEED),1)

.PHONY: kill-writes
kill-writes: ## Kill join, upgrade, restore and recover at each write to the disk, and run them again
	@$(TEST) ./cmd/internal/rootctl -timeout 2h -v -run 'KilledAtEachWrite$$' -writes.every 1

.PHONY: rulelab
rulelab: build ## Compare rules with real clients, as root [ZEROTIER="1.14/zerotier-one 1.16/zerotier-one"] [SEED=1] [RECORD=DIR]
	bin/netns rules -bin bin -seed $(or $(SEED),1) -record "$(RECORD)" $(ZEROTIER)

.PHONY: gateways
gateways: ## Deal faults to gateways, as root with real clients [TRIALS=60] [LOSS=1h] [OUTAGE=10m] [FAULTS=200] [SEED=1]
	@ROOTD_GATEWAY_TRIALS=$(or $(TRIALS),60) ROOTD_GATEWAY_LOSS=$(or $(LOSS),1h) ROOTD_GATEWAY_OUTAGE=$(or $(OUTAGE),10m) \
		ROOTD_GATEWAY_FAULTS=$(or $(FAULTS),200) ROOTD_GATEWAY_SEED=$(or $(SEED),1) \
		$(TEST) ./cmd/internal/lab/e2e -timeout 0 -parallel 1 -run 'TestGateway|TestExitNode' -v

.PHONY: policylab
policylab: ## Compare random policies with real clients behind NAT, as root [ZEROTIER="1.14/zerotier-one 1.16/zerotier-one"] [POLICIES=200]
	@ROOTD_ZEROTIER_ONE=$(abspath $(firstword $(ZEROTIER))) ROOTD_ZEROTIER_OTHER=$(abspath $(lastword $(ZEROTIER))) \
		ROOTD_IDLE_MACHINE=1 ROOTD_POLICIES=$(or $(POLICIES),200) \
		$(GO) test -vet=off ./cmd/internal/lab/e2e -run 'TestPolicyOnRealClients$$' -count 1 -v -timeout 1h

.PHONY: lab
lab: build ## Deal faults to clusters in a small internet, and judge by pings [ZEROTIER="1.14/zerotier-one 1.16/zerotier-one"] [SEED=1-10] [ARGS=-help]
	@exec bin/netns faults -seeds $(or $(SEED),1) $(ARGS) $(ZEROTIER)

.PHONY: compare
compare: build ## Put real clients into many situations, with rootd and with zerotier-one as root ZEROTIER="1.14/zerotier-one …" [ONLY=regexp] [ARGS=-help]
	@exec bin/netns compare -only '$(value ONLY)' $(ARGS) $(ZEROTIER)

# The part "upgrade" needs another program, so it gets this one with another version.
.PHONY: globe
globe: build ## Run two clusters of six in twelve cities [ZEROTIER="…"] [PARTS=goals|jobs|weather] [POSITIONS=none|exact|wrong] [SHORT=1] [BIN=bin]
	@$(if $(UPGRADES),$(GO) build -ldflags '-w -X $(BUILD).version=$(VERSION)+next' -o bin/next/ ./cmd/rootd)
	@exec bin/netns faults -globe $(or $(PARTS),goals) -positions $(or $(POSITIONS),none) -bin $(or $(BIN),bin) -seeds $(or $(SEED),1) \
		$(if $(SHORT),-short) $(if $(UPGRADES),-next bin/next/rootd) $(ARGS) $(ZEROTIER)
globe: UPGRADES = $(findstring jobs,$(PARTS))$(findstring upgrade,$(PARTS))

.PHONY: soak
soak: build ## Run the demo for long, with a member killed every 30 s [DURATION=1h] [CLIENTS=200]
	@exec bin/demo -clients $(CLIENTS) -duration $(or $(DURATION),1h) -relay -kill-every 30s

.PHONY: scale
scale: ## Save and restore the state of many peers, with applies and lookups going on [PEERS=1000000]
	@ROOTD_SCALE_PEERS=$(or $(PEERS),1000000) $(GO) test ./fsm -run TestScale -count 1 -v -timeout 1h

.PHONY: scale-networks
scale-networks: ## Apply, save and restore 10,000 virtual networks with many devices [DEVICES=1000000]
	@ROOTD_SCALE_DEVICES=$(or $(DEVICES),1000000) $(GO) test ./fsm -run TestNetworksScale -count 1 -v -timeout 1h

.PHONY: scale-import
scale-import: ## Import a table of devices, and a tenth of it, through a follower of three members [DEVICES=100000]
	@ROOTD_IMPORT_DEVICES=$(or $(DEVICES),100000) $(GO) test -vet=off ./cmd/internal/lab/e2e -run 'TestDeviceImport$$' -count 1 -v -timeout 1h

.PHONY: scale-policy
scale-policy: ## Push a new policy to simulated devices, and to a tenth of them [DEVICES=10000]
	@ROOTD_POLICY_DEVICES=$(or $(DEVICES),10000) $(GO) test -vet=off ./cmd/internal/lab/e2e -run 'TestPolicyPush$$' -count 1 -v -timeout 1h

.PHONY: lookups
lookups: ## Compare lookups and decisions with random reads in C [PEERS=1000000]
	@ROOTD_LOOKUP_PEERS=$(or $(PEERS),1000000) $(GO) test ./fsm -run TestLookupFloor -count 1 -v -timeout 1h

.PHONY: restores
restores: ## Compare a restore with reading the same snapshot in C [PEERS=1000000]
	@ROOTD_RESTORE_FLOOR=$(or $(PEERS),1000000) $(GO) test ./fsm -run TestRestoreFloor -count 1 -v -timeout 1h

.PHONY: bench-log
bench-log: ## Measure what three voters commit, on disk and in memory turn about [ROUNDS=5] [PEERS=1000000]
	@ROOTD_LOG_ROUNDS=$(or $(ROUNDS),5) $(GO) test ./fsm/replica -run TestLogThroughput -count 1 -v -timeout 1h -log.peers $(or $(PEERS),1000000)

ALL_BENCHMARKS := packets,writes,large,idle,flood,apply

.PHONY: bench-writes
bench-writes: build ## Compare changes through the admin API of three members with puts into etcd, if it is in PATH; also beside 100,000 devices [ROUNDS=15]
	@bin/bench cluster -only writes,large -rounds $(or $(ROUNDS),15)

.PHONY: bench-cluster
bench-cluster: build ## Measure real members: packets, changes, idleness, floods, large files [ONLY=idle,flood,apply] [ROUNDS=3]
	@bin/bench cluster -only $(or $(ONLY),$(ALL_BENCHMARKS)) -rounds $(or $(ROUNDS),3)

.PHONY: bench-compare
bench-compare: build ## Measure this version and a commit in turns; fail if this one is worse [BASE=e1fbaa18] [ONLY=packets,writes,idle] [ROUNDS=9]
	@$(call build-release,$(BASE)); \
	bin/bench cluster -base "$$dir/bin" $(if $(ONLY),-only $(ONLY)) $(if $(ROUNDS),-rounds $(ROUNDS))

.PHONY: bench-mix
bench-mix: build ## Measure how many real devices a core carries, and their bytes and memory [DEVICES=100000] [ZEROTIER=1.14/zerotier-one, as root]
	@bin/bench packets -mix 30s -clients $(or $(DEVICES),100000) $(if $(ZEROTIER),-zerotier-one $(abspath $(ZEROTIER)))

.PHONY: bench-failover
bench-failover: build ## Compare a cluster of three with one member under the real mix, then kill a member [DEVICES=30000] [ONLY=idle]
	@bin/bench packets -mix 1m -members 3 -kill largest -clients $(or $(DEVICES),30000) -only $(or $(ONLY),network)

.PHONY: bench-zerotier
bench-zerotier: build ## Compare with zerotier-one as root and controller, and measure a service, as root ZEROTIER=1.14/zerotier-one
	@: $(or $(ZEROTIER),$(error name a client with a controller: make bench-zerotier ZEROTIER=/usr/sbin/zerotier-one))
	@bin/bench packets -zerotier-one $(abspath $(ZEROTIER)) -identities cmd/internal/lab/demo/identities.txt -clients 1000 -peers 1000 \
		-length 500ms -only 'unrelated|HELLO$$|ECHO|WHOIS|configuration'
	@ROOTD_ZEROTIER_ONE=$(abspath $(ZEROTIER)) ROOTD_IDLE_MACHINE=1 \
		$(GO) test -vet=off ./cmd/internal/lab/e2e -run TestServiceThroughput -count 1 -v

.PHONY: scale-restore
scale-restore: ## Lose a cluster of many peers and restore it, with real processes [PEERS=1000000]
	@ROOTD_RESTORE_PEERS=$(or $(PEERS),1000000) $(GO) test ./cmd/internal/lab/e2e -run TestRestoreScale -count 1 -v -timeout 1h

.PHONY: scale-backups
scale-backups: ## Measure backups of many peers and a tenth as many devices, and of a tenth of both [PEERS=1000000]
	@ROOTD_BACKUP_PEERS=$(or $(PEERS),1000000) $(GO) test -vet=off ./cmd/internal/lab/e2e -run TestBackupCost -count 1 -v -timeout 1h

.PHONY: kill-restore
kill-restore: ## Kill backups, restores, recoveries and restores into a running cluster at random moments each, and look at what is left [KILLS=200]
	@ROOTD_KILLS=$(or $(KILLS),200) $(GO) test ./snapshot/restore ./cmd/internal/rootctl ./cmd/internal/lab/e2e -run 'Killed$$' -count 1 -v -timeout 3h

.PHONY: soak-join
soak-join: ## Kill rootctl join at random moments of joins to a real cluster, and run it again [KILLS=200]
	@ROOTD_JOIN_KILLS=$(or $(KILLS),200) $(GO) test ./cmd/internal/rootctl -count=1 -timeout 2h -run TestJoinKilledForReal -v

.PHONY: soak-upgrade
soak-upgrade: ## Kill a rolling restart of a real cluster at random moments, and resume it [KILLS=50]
	@ROOTD_UPGRADE_KILLS=$(or $(KILLS),50) $(GO) test ./cmd/internal/rootctl -count=1 -timeout 2h -run TestRollingRestart -v

.PHONY: soak-turns
soak-turns: ## Let real clusters upgrade themselves under clients, with bad versions, and with kills [ROUNDS=10] [KILLS=200]
	@$(TEST) ./cmd/internal/rootctl -timeout 4h -parallel 1 -v -run 'TestTurns|TestBadProgramsGoBack' \
		-turns.rounds $(or $(ROUNDS),10) -turns.kills $(or $(KILLS),200) -turns.clients 300 -turns.crash 1m

# $(call build-release,COMMIT) begins a shell command. It builds the commit into $$dir/bin, which goes away when the command ends.
build-release = dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; GO=$(GO) scripts/build-release.sh $(1) "$$dir"

.PHONY: upgrade-from
upgrade-from: ## Run a release beside this version, upgrade and go back: no frame is lost, no state differs [RELEASE=e1fbaa18]
	@$(call build-release,$(RELEASE)); \
	ROOTD_RELEASE=$$dir/bin $(TEST) ./cmd/internal/rootctl ./cmd/internal/lab/e2e -timeout 40m -run 'Release$$' -v

.PHONY: pairs
pairs: ## Run the commands of a release with both rootctls against both rootds, and list the differences [RELEASE=e1fbaa18]
	@$(call build-release,$(RELEASE)); \
	ROOTD_RELEASE=$$dir/bin $(TEST) ./cmd/internal/rootctl -timeout 40m -run 'TestPairs$$' -v

.PHONY: release-data
release-data: ## Let a release write a data directory and an archive, as test data for later versions [RELEASE=e1fbaa18] FILE=x.tar.gz
	@: $(or $(FILE),$(error name the file to write: make release-data FILE=cmd/internal/lab/world/testdata/NAME.tar.gz))
	@$(call build-release,$(RELEASE)); \
	ROOTD_RELEASE=$$dir/bin ROOTD_RELEASE_DATA=$(abspath $(FILE)) ROOTD_TEST_PROGRAMS=required \
		$(TEST) ./cmd/internal/lab/e2e -run TestWriteReleaseData -v

.PHONY: check
check: ## Check every answer of real clusters under faults [SEEDS=1-50] [PARALLEL=4] [OUTAGE=20s] [FAULTS=kill,pause] [BIN=directory]
	@$(TEST) ./cmd/internal/lab/e2e -timeout 0 -run TestAnswersAreTrue -v -parallel $(or $(PARALLEL),4) -check.seeds $(or $(SEEDS),1-50) \
		$(if $(OUTAGE),-check.outage $(OUTAGE)) $(if $(FAULTS),-check.faults $(FAULTS)) $(if $(BIN),-check.bin $(abspath $(BIN)))

.PHONY: histories
histories: ## Make random changes by all ways in: every gain must be named, and the rules for changes must hold [HISTORIES=100000] [SEED=1]
	@$(TEST) ./cmd/internal/admission -timeout 0 -run 'TestHistories$$' -v -histories $(or $(HISTORIES),100000) -histories.seed $(or $(SEED),1)

.PHONY: check-checker
check-checker: ## Show that make check finds two known faults, in a build that has them
	@ROOTD_CHECK_CHECKER=1 $(TEST) ./cmd/internal/lab/e2e -timeout 40m -run TestFindsKnownFaults -v

.PHONY: rescue
rescue: ## Kill a member of Alice under thousands of clients: how soon others have them, without Bob's help and with it [CLIENTS=5000] [ALONE=10m]
	$(GO) test -timeout 0 -v -run 'TestRescue(FarAway|Of)|TestFalseAlarm' ./cmd/internal/lab/world -world.rescues 20
	@ROOTD_RESCUE_CLIENTS=$(if $(filter file,$(origin CLIENTS)),5000,$(CLIENTS)) ROOTD_RESCUE_ALONE=$(or $(ALONE),10m) $(GO) test ./cmd/internal/rootctl -count=1 -timeout 1h -run TestRescueForReal -v

.PHONY: drain
drain: ## Drain members of a real cluster with clients, and do it wrong
	@ROOTD_DRAIN=1 $(GO) test ./cmd/internal/rootctl -count=1 -run 'TestDrain$$' -v

.PHONY: dist
dist: ## Build archives, deb and rpm packages and container images into dist/, reproducibly [PLATFORMS="linux/amd64 windows/arm64"]
	@GO=$(GO) PLATFORMS="$(PLATFORMS)" scripts/dist.sh

.PHONY: clean
clean: ## Remove bin/ and dist/
	@rm -rf bin dist
