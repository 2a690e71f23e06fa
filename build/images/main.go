// Command images builds spillwayd and writes its container images to files, without a container daemon:
//
//	spillwayd-V-linux-ARCH.tar   docker-archive of one platform, for "ctr images import" and "docker load"
//	spillwayd-V.oci.tar          OCI image layout of all platforms, for skopeo, crane and oras
//	spillwayd-V.cdx.json         SBOM in CycloneDX format
//	spillwayd-V.licenses.txt     licenses of third-party code
//	digests.json                 digests of the images and files
//
// The output is reproducible for a given commit and Go version.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/spillway-dev/spillway/build/image"
)

// options holds the command-line flags.
type options struct {
	platforms  []string // linux/ARCH
	out        string   // output directory
	version    string
	repository string // image name without a tag
	program    string // path of a prebuilt binary; if empty, the binary is built
}

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	o, err := parseFlags(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err == nil {
		err = writeAll(ctx, o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "images: "+err.Error())
		return 1
	}

	return 0
}

func parseFlags(args []string, out io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("images", flag.ContinueOnError)
	flags.SetOutput(out)
	platforms := flags.String("platforms", "linux/"+runtime.GOARCH,
		"comma-separated `platforms` to build for, such as linux/amd64,linux/arm64")
	flags.StringVar(&o.out, "out", "bin/images", "output `directory`")
	flags.StringVar(&o.version, "version", "", "semantic `version` without a leading v; the tag of the image")
	flags.StringVar(&o.repository, "repository", image.Repository, "`name` of the image, without a tag")
	flags.StringVar(&o.program, "program", "", "package this prebuilt binary `file`; requires a single platform")
	if err := flags.Parse(args); err != nil {
		return options{}, err
	}

	o.platforms = strings.Split(*platforms, ",")
	return o, o.validate(flags.Args())
}

func (o options) validate(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("unexpected argument %q: only flags are accepted", args[0])
	case o.version == "":
		return errors.New("--version is missing: it sets the image tag")
	case strings.HasPrefix(o.version, "v"):
		return fmt.Errorf("--version %s: omit the leading v", o.version)
	case o.program != "" && len(o.platforms) > 1:
		return errors.New("--program requires a single platform: specify one with --platforms")
	}

	for _, platform := range o.platforms {
		if goos, arch, ok := strings.Cut(platform, "/"); !ok || goos != "linux" || arch == "" || strings.Contains(arch, "/") {
			return fmt.Errorf("--platforms: %q is not linux/ARCHITECTURE", platform)
		}
	}
	return nil
}
