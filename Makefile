# `make` without a goal lists the targets.

SHELL       := /bin/bash -o pipefail
.SHELLFLAGS := -ec
.DEFAULT_GOAL := help

# Packages that say what they need (//suite:needs) start clusters, and are run by e2e/suite. All others have unit tests.
UNIT := $$(go list ./... | grep -vxF "$$(grep -rl --include='*.go' '^//suite:needs' e2e | xargs -n1 dirname | sed 's|^|github.com/spillway-dev/spillway/|')")
# Of these, the packages with concurrent code. In the others the race detector finds nothing, and takes five times as long.
BESIDE := grep -rlE --include='*.go' '(^|[[:space:]])go (func|[a-zA-Z_.]+\()|[.]Go[(]|httptest|informertest|informers|[.]Parallel[(][)]' . | xargs -n1 dirname | sort -u | sed 's|^[.]|github.com/spillway-dev/spillway|'
# Not `go tool`, which ignores the flags below and so compiles everything once more.
TOOL := go run -modfile=tools/go.mod
CONTROLLER_GEN := $(TOOL) sigs.k8s.io/controller-tools/cmd/controller-gen

# One set of flags: with others here and there, Go compiles nearly everything twice.
export CGO_ENABLED := 0
# Nor do we need what only debuggers read: the compiler takes a fifth less time without it (as in e2e/lab/gobuild).
# With -trimpath, every clone and `make release` share the build cache.
BUILDFLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILDFLAGS),$(GOFLAGS)) $(BUILDFLAGS)
# Compilers and checkers that collect no garbage take two thirds of the time, and may have this much memory.
bin/spillway bin/spillwayd bin/lab bin/suite verify-generate vet lint: export GOGC := off
bin/spillway bin/spillwayd bin/lab bin/suite verify-generate vet lint: export GOMEMLIMIT := 3GiB
test-unit test-race: export GOGC := 400
# Packages that mostly wait start first, and many tests run in parallel.
UNITS := go test -vet=off -ldflags=-s -p 4 -parallel 6

# RUN is a pattern of test or benchmark names; empty: all.
RUN  ?=
# KEEP=1 leaves the clusters of `make demo` and `make screenshot` running.
KEEP ?=
# DOWNLOAD=1 takes the official release files of Kubernetes and the like, instead of building them.
DOWNLOAD ?= $(SPILLWAY_LAB_DOWNLOAD)
export SPILLWAY_LAB_DOWNLOAD := $(DOWNLOAD)
# ARGS is handed to the program that a goal runs, such as the demo, a benchmark or the scenario runner.
ARGS ?=
# FUZZTIME is how long `make fuzz` runs each fuzz test.
FUZZTIME ?= 1m
# VERSION is the version of the programs and the tag of the image. It defaults to the appVersion of the chart.
VERSION ?= $(shell sed -n 's/^appVersion: *//p' charts/spillway/Chart.yaml | tr -d '"')
LDFLAGS := -s -X github.com/spillway-dev/spillway/internal/version.version=$(VERSION)

##@ Use

.PHONY: help
help: ## Show this
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: demo
demo: ## Offload, burst, migrate and un-peer on two local clusters (KEEP=1 keeps them running)
	@echo "Two Kubernetes clusters on this machine will lend each other capacity. The first run compiles Kubernetes from source: on two"
	@echo "cores that takes 10 to 15 minutes. Later runs start at once. DOWNLOAD=1 fetches Kubernetes. Ctrl-C ends everything."
	@command -v go >/dev/null || { echo "Go is missing: install Go 1.26 or newer from https://go.dev/dl"; exit 1; }
	@CGO_ENABLED=0 go build -buildvcs=false -o bin/start ./e2e/demo/start
	@KEEP=$(KEEP) exec bin/start $(ARGS)

.PHONY: lab-up
lab-up: bin/lab ## Start two clusters (ARGS=--help lists the options; DOWNLOAD=1 downloads Kubernetes, also for make demo)
	bin/lab up $(ARGS)

.PHONY: lab-down
lab-down: bin/lab ## Remove all labs of this user, including those that were killed
	bin/lab down $(ARGS)

.PHONY: prerequisites
prerequisites: ## Install the Debian packages that real nodes need (root; simulated nodes need none)
	e2e/lab/prerequisites.sh

##@ Build

.PHONY: build
build: bin/spillway bin/kubectl-spillway $(if $(filter Linux,$(shell uname -s)),bin/spillwayd bin/lab) ## Build all programs into bin/ (on macOS only the CLI)

# The go command knows best whether something has changed.
.PHONY: bin/spillway bin/spillwayd bin/lab bin/suite
bin/spillway bin/spillwayd:
	go build -ldflags '$(LDFLAGS)' -o $@ ./cmd/$(@F)

bin/lab:
	go build -ldflags=-s -o $@ ./e2e/lab/cmd/lab

bin/suite:
	go build -ldflags=-s -o $@ ./e2e/suite

bin/kubectl-spillway: bin/spillway
	ln -sf spillway $@

.PHONY: images
images: ## Write the container images to bin/images (ARGS="--platforms linux/arm64" selects platforms)
	go run ./build/images --platforms linux/amd64,linux/arm64 --out bin/images --version $(VERSION) $(ARGS)

.PHONY: release
release: ## Write everything that a release needs to bin/release: programs for six platforms, chart, images, SBOMs, licenses, checksums, krew and Homebrew files
	rm -rf bin/release
	go run ./build/images --platforms linux/amd64,linux/arm64 --out bin/release --version $(VERSION)
	go run ./build/release --out bin/release --version $(VERSION) $(ARGS)

.PHONY: generate
generate: ## Generate the deepcopy functions, the CRDs and the reference pages
	$(CONTROLLER_GEN) object crd:crdVersions=v1 paths=./peering/v1alpha1/... output:crd:dir=charts/spillway/files/crds
	$(UNITS) ./cmd/spillwayd -run '^TestMetrics_Page$$' -update
	go run ./build/docs

.PHONY: screenshot
screenshot: ## Take docs/dashboard.png and the pictures in bin/screenshots on a lab (root; KEEP=1 keeps it busy until Ctrl-C)
	go build -ldflags=-s -o bin/screenshot ./e2e/dashboard/screenshot
	KEEP=$(KEEP) exec bin/screenshot

.PHONY: clean
clean: ## Remove what was built here (the lab's binaries stay in the user's cache)
	rm -rf bin

##@ Check

SUITE := bin/suite $(if $(RUN),-run '$(RUN)')

.PHONY: test
test: test-unit bin/suite ## Run the unit tests, and the main scenarios on real control planes with simulated nodes (no root)
	$(SUITE) -tier main -strict $(ARGS)

.PHONY: unprivileged-test unprivileged-demo unprivileged-images
unprivileged-test: ## Run make test as an unprivileged user with long paths (root; also unprivileged-demo and unprivileged-images)
	.ci/unprivileged make test

unprivileged-demo:
	.ci/unprivileged make demo

unprivileged-images:
	.ci/unprivileged make build images

.PHONY: test-presubmit
test-presubmit: bin/lab bin/suite ## Run the scenarios that .ci/run adds to make test; a skipped one fails (root)
	$(SUITE) -tier presubmit -strict $(ARGS)

.PHONY: test-extended
test-extended: bin/lab bin/suite ## Run what .ci/run omits, stalest first, for about 30 minutes; repeat to continue (root; PARTS=pattern, PIECE=2h)
	$(if $(RUN),$(error test-extended runs whole parts: select them with PARTS=pattern, or single tests with make test-lab RUN=pattern))
	bin/suite extended $(if $(PARTS),-parts '$(PARTS)') $(if $(PIECE),-piece $(PIECE)) $(ARGS)

.PHONY: status-extended
status-extended: bin/suite ## Print the parts of the extended tier that passed longest ago (ARGS=-check fails unless all are current)
	@bin/suite extended -status $(ARGS)

.PHONY: test-e2e
test-e2e: bin/lab bin/suite ## Run all scenarios that make test omits, in their short form (root; ARGS=-strict fails if one is skipped)
	$(SUITE) -tier e2e $(ARGS)

.PHONY: test-unit
test-unit: ## Run the tests that need no cluster and no root; also on macOS (RUN=pattern)
	$(UNITS) -timeout 20m $(if $(RUN),-run '$(RUN)') ./tunnel/... ./cmd/spillway ./provider/kubelet $(UNIT)

.PHONY: test-race
test-race: ## Run the same with Go's race detector, which has to compile everything once more (RUN=pattern)
	CGO_ENABLED=1 $(UNITS) -race -timeout 30m $(if $(RUN),-run '$(RUN)') $$(printf '%s\n' $(UNIT) | grep -xF "$$($(BESIDE))")

.PHONY: fuzz
fuzz: ## Run every fuzz test, one after the other (FUZZTIME=1m each; RUN=pattern); test-unit runs only their seeds
	grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed 's|/[^/]*:func | |' | sort | grep -E ' .*($(or $(RUN),Fuzz))' | \
		while read -r package name; do echo "── $$package $$name"; go test -vet=off -ldflags=-s -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 2s $$package $(ARGS); done

.PHONY: test-lab
test-lab: bin/lab bin/suite ## Run all scenarios in their short form (RUN=pattern)
	$(SUITE) $(ARGS)

.PHONY: test-clusters
test-clusters: ## Run the scenarios that need no lab on your own peered clusters (ARGS="-context A -remote-context B -registry R")
	go build -ldflags=-s -o bin/existing ./e2e/existing
	exec bin/existing $(if $(RUN),-run '$(RUN)') $(ARGS)

.PHONY: test-long
test-long: bin/lab bin/suite $(if $(RUN),,test-race) ## Run all scenarios in their long form, with repetitions and large sizes; also test-race, unless RUN=pattern is given
	$(SUITE) -long $(ARGS)

.PHONY: soak
soak: ## Mix users' operations and faults at random on simulated nodes (ROUNDS=10, SEED=number, RELEASE=previous)
	SPILLWAY_SEED=$(or $(SEED),$(SPILLWAY_SEED)) SPILLWAY_SOAK_ROUNDS=$(or $(ROUNDS),$(SPILLWAY_SOAK_ROUNDS)) \
		SPILLWAY_SOAK_RELEASE=$(or $(RELEASE),$(SPILLWAY_SOAK_RELEASE)) SPILLWAY_LAB_THRIFT=1 \
		go test -vet=off -ldflags=-s -count=1 -v -timeout 0 -run '^TestFreshSeeds$$' ./e2e/soak

.PHONY: soak-real
soak-real: ## Mix volume transfers, handovers and faults at random on real nodes; needs root and helm (SEED=number)
	SPILLWAY_SEED=$(or $(SEED),$(SPILLWAY_SEED)) go test -vet=off -ldflags=-s -count=1 -v -timeout 0 -run '^TestSoak$$' ./e2e/handover

# VERSIONS are of Kubernetes: one for both clusters, or one for each with a comma between them.
VERSIONS ?= 1.31 1.31,1.37 1.37,1.31
MAIN := ^(TestPeer|TestPolicy|TestReferencesFollow|TestShareIsKept|TestKubelet|TestBurst|TestMatrix|TestServices|TestHomeAPI|TestInstall|TestChart|TestCommand)$$
.PHONY: test-versions
test-versions: bin/lab bin/suite ## Run the main scenarios on the oldest version of Kubernetes and on pairs of versions (VERSIONS="1.32 1.34,1.37")
	for v in $(VERSIONS); do echo "── Kubernetes $$v"; SPILLWAY_LAB_VERSIONS=$$v bin/suite -logs bin/test-logs/$$v -run '$(if $(RUN),$(RUN),$(MAIN))' $(ARGS); done

.PHONY: bench
bench: bin/lab ## Measure Spillway against plain Kubernetes, with the tunnel up (root); prints a table and writes JSON
	bin/lab build
	go run ./e2e/bench $(ARGS)

.PHONY: bench-scale
bench-scale: bin/lab ## Measure up to 10 000 pods, 1000 namespaces and 20 peers, each against its baseline (root); prints tables and writes JSON
	bin/lab build
	go run ./e2e/bench -scale $(ARGS)

.PHONY: bench-scenarios
bench-scenarios: bin/lab ## Measure failover, propagation and idle cost on the clusters of the scenarios (root; RUN=pattern)
	bin/lab build
	go test -vet=off -ldflags=-s -p 1 -timeout 1h -run '^$$' -bench '$(or $(RUN),.)' -benchtime 1x $$(grep -rl --include='*_test.go' '^func Benchmark' e2e | xargs -n1 dirname | sort -u | sed 's|^|./|')

.PHONY: bench-tunnel
bench-tunnel: ## Measure the tunnel against bare wireguard-go (root); prints a table and writes JSON
	go run ./e2e/bench/tunnel $(ARGS)

.PHONY: bench-services
bench-services: bin/lab ## Measure how long it takes to copy a Service to the provider
	bin/lab build
	go run ./e2e/bench/services $(ARGS)

.PHONY: bench-hung
bench-hung: bin/lab ## Measure how much an unresponsive peer delays the pods of another
	bin/lab build
	go run ./e2e/bench/hung $(ARGS)

.PHONY: bench-streams
bench-streams: bin/lab ## Measure logs and exec of an offloaded pod against the provider's own API server (root)
	bin/lab build
	go run ./e2e/bench/streams $(ARGS)

.PHONY: bench-volumes
bench-volumes: bin/lab ## Measure the mover of volumes against rsync over the same tunnel, a workload's downtime, and the mover's memory (root)
	bin/lab build
	go run ./e2e/bench/volumes $(ARGS)

.PHONY: bench-placement
bench-placement: ## Measure a placement decision for 10 000 pods and 50 peers, and a whole reconcile
	go test -run '^$$' -bench 'Decide|Pass' -benchmem ./provider/placement ./provider/placer

.PHONY: vet
vet: ## Run go vet, and type-check every released platform
	GOOS=linux go vet -tags privileged ./...
	go run ./build/release --type-check

.PHONY: lint
lint: ## Run staticcheck
	$(TOOL) honnef.co/go/tools/cmd/staticcheck -tags privileged ./...

.PHONY: verify-generate
verify-generate: ## Fail if the generated files are out of date
	@$(UNITS) ./cmd/spillwayd -run '^TestMetrics_Page$$'
	@new=$$(mktemp -d); trap 'rm -rf "$$new"' EXIT; \
	$(CONTROLLER_GEN) object crd:crdVersions=v1 paths=./peering/v1alpha1/... output:object:dir=$$new output:crd:dir=$$new/crds; \
	{ diff -u peering/v1alpha1/zz_generated.deepcopy.go $$new/zz_generated.deepcopy.go && diff -ru charts/spillway/files/crds $$new/crds; } \
		|| { echo "The generated files do not belong to the types: run make generate and commit the result."; exit 1; }
	go run ./build/docs -check
