// Command release reproducibly writes the artifacts of a Spillway release to one directory:
//
//	spillway_V_OS_ARCH.tar.gz    the CLI for Linux and macOS, with kubectl completion and licenses; .zip for Windows
//	spillway_V_OS_ARCH.cdx.json  its SBOM in CycloneDX format
//	spillway-V.tgz               the Helm chart
//	spillway-V.yaml              the chart rendered for a new installation, for kubectl apply
//	spillway.krew.yaml           krew manifest
//	spillway.rb                  Homebrew formula
//	checksums.txt                SHA-256 of every other file in the directory, including the output of `make images`
//
// With --type-check, it only checks that the code compiles for each platform.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// supportedPlatforms are the platforms for which the CLI is released.
const supportedPlatforms = "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64,windows/arm64"

// options holds the command-line flags.
type options struct {
	platforms []string // OS/ARCH
	out       string   // output directory
	version   string
	program   string // path of a prebuilt binary; if empty, the binary is built
	baseURL   string // download URL of releases, without the version
	typeCheck bool
}

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	o, err := parseFlags(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	switch {
	case err != nil:
	case o.typeCheck:
		err = typeCheckAll(ctx, o.platforms, os.Stdout)
	default:
		err = writeRelease(ctx, o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release: "+err.Error())
		return 1
	}

	return 0
}

func parseFlags(args []string, out io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("release", flag.ContinueOnError)
	flags.SetOutput(out)
	platforms := flags.String("platforms", supportedPlatforms, "comma-separated `platforms` to build the CLI for")
	flags.StringVar(&o.out, "out", "bin/release", "output `directory`")
	flags.StringVar(&o.version, "version", "", "semantic `version` without a leading v")
	flags.StringVar(&o.program, "program", "", "package this prebuilt binary `file`; requires a single platform")
	flags.StringVar(&o.baseURL, "from", "https://github.com/spillway-dev/spillway/releases/download", "base `URL` of the published release")
	flags.BoolVar(&o.typeCheck, "type-check", false, "write nothing, and type-check the code for each platform")
	if err := flags.Parse(args); err != nil {
		return options{}, err
	}

	o.platforms = strings.Split(*platforms, ",")
	slices.Sort(o.platforms)
	return o, o.validate(flags.Args())
}

func (o options) validate(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("unexpected argument %q: only flags are accepted", args[0])
	case (o.version == "" && !o.typeCheck) || strings.HasPrefix(o.version, "v"):
		return fmt.Errorf("--version %q: specify a version such as 0.5.0", o.version)
	case o.program != "" && len(o.platforms) > 1:
		return errors.New("--program requires a single platform: specify one with --platforms")
	}

	for _, platform := range o.platforms {
		if !slices.Contains(strings.Split(supportedPlatforms, ","), platform) {
			return fmt.Errorf("--platforms: %q is not one of %s", platform, supportedPlatforms)
		}
	}
	return nil
}
